package cluster_test

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// load has callers who ask all ready replicas, at the same time and without a pause.
type load struct {
	*sim.Cluster
	began time.Time
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu      sync.Mutex
	answers []answer
}

// answer is the answer to one request for 1 token.
type answer struct {
	bucket.Decision
	rule           *bucket.Rule
	key            string
	asker          *sim.Replica
	sent, returned time.Time
	err            error
}

// question is a request that a load repeats.
type question struct {
	rule *bucket.Rule
	key  string
}

// startLoad asks every question at each ready replica, once in each interval.
func startLoad(s *sim.Cluster, interval time.Duration, questions ...question) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{Cluster: s, began: time.Now(), stop: cancel}
	s.Cleanup(func() { l.end() })
	l.wg.Go(func() {
		for ctx.Err() == nil {
			replicas := s.Ready()
			for _, r := range replicas {
				for _, q := range questions {
					l.wg.Go(func() { l.ask(r, q) })
				}
				time.Sleep(interval / time.Duration(len(replicas)))
			}
		}
	})
	return l
}

func (l *load) ask(r *sim.Replica, q question) {
	a := answer{rule: q.rule, key: q.key, asker: r, sent: time.Now()}
	a.Decision, a.err = r.Take(context.Background(), q.rule, q.key, 1)
	a.returned = time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answers = append(l.answers, a)
	if took := a.returned.Sub(a.sent); took > sim.RequestTimeout {
		l.Errorf("%s waited %v for %q", r.Name(), took, q.key)
	}
}

// end stops the load, and returns all answers in the order of their return.
func (l *load) end() answers {
	l.stop()
	l.wg.Wait()
	return l.answers
}

type answers []answer

// where returns the answers that match all conditions.
func (as answers) where(conditions ...func(*answer) bool) answers {
	var found answers
	for i := range as {
		if !slices.ContainsFunc(conditions, func(matches func(*answer) bool) bool { return !matches(&as[i]) }) {
			found = append(found, as[i])
		}
	}
	return found
}

func allowed(a *answer) bool { return a.Allowed }
func denied(a *answer) bool  { return !a.Allowed && a.err == nil }
func failed(a *answer) bool  { return a.err != nil }

func degraded(a *answer) bool { return a.Degraded }

// late matches answers after so much time that the owner must have been silent.
func late(a *answer) bool { return degraded(a) || a.returned.Sub(a.sent) > sim.SlowTime }

func about(q question) func(*answer) bool {
	return func(a *answer) bool { return a.rule == q.rule && a.key == q.key }
}

func askedAt(replicas []*sim.Replica) func(*answer) bool {
	return func(a *answer) bool { return slices.Contains(replicas, a.asker) }
}

// excess returns the largest number of tokens that passed beyond burst + rate·t, from the
// beginning to any time. The limit is a token bucket.
func (l *load) excess(as answers) (worst int64) {
	var passed int64
	for _, a := range as.where(allowed) {
		passed++
		worst = max(worst, passed-l.most(&a))
	}
	return worst
}

// lack returns how many tokens fewer than burst + rate·t have passed in the whole time. The
// callers must have asked for more.
func (l *load) lack(as answers) int64 {
	return l.most(&as[len(as)-1]) - int64(len(as.where(allowed)))
}

// most returns the tokens that the limit allows until an answer.
func (l *load) most(a *answer) int64 {
	limit := a.rule.Limits()[0]
	return limit.Capacity() + int64(a.returned.Sub(l.began))*limit.Count/int64(limit.Per)
}
