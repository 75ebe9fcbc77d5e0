package cluster_test

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// load has callers who ask all ready replicas, for stories that check more than the table of
// promises says.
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
	requester      *sim.Replica
	sent, returned time.Time
	err            error
}

// loadRequest is a request that a load repeats.
type loadRequest struct {
	rule *bucket.Rule
	key  string
}

// startLoad sends every request to each ready replica, once in each interval.
func startLoad(s *sim.Cluster, interval time.Duration, requests ...loadRequest) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{Cluster: s, began: time.Now(), stop: cancel}
	s.Cleanup(func() { l.end() })
	l.wg.Go(func() {
		for ctx.Err() == nil {
			replicas := s.Ready()
			for _, r := range replicas {
				for _, req := range requests {
					l.wg.Go(func() { l.ask(r, req) })
				}
				time.Sleep(interval / time.Duration(len(replicas)))
			}
		}
	})
	return l
}

func (l *load) ask(r *sim.Replica, req loadRequest) {
	a := answer{rule: req.rule, key: req.key, requester: r, sent: time.Now()}
	a.Decision, a.err = r.Take(context.Background(), req.rule, req.key, 1)
	a.returned = time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answers = append(l.answers, a)
	if took := a.returned.Sub(a.sent); took > sim.RequestTimeout {
		l.Errorf("%s waited %v for %q, want at most %v", r.Name(), took, req.key, sim.RequestTimeout)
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

func about(req loadRequest) func(*answer) bool {
	return func(a *answer) bool { return a.rule == req.rule && a.key == req.key }
}

func askedAt(replicas []*sim.Replica) func(*answer) bool {
	return func(a *answer) bool { return slices.Contains(replicas, a.requester) }
}

// charged returns the charged tokens of a key, including a debt. The limit must be slow, so that no
// token has come back.
func charged(s *sim.Cluster, req loadRequest) int64 {
	d, err := s.Any().Peek(s.Context(), req.rule, req.key, 1)
	if err != nil || d.Degraded {
		s.Errorf("Peek(%q) = %+v, %v; want the owner's decision", req.key, d, err)
	}
	if d.Allowed {
		return req.rule.Capacity() - d.Remaining - 1 // the decision is that of a request for 1 token
	}
	limit := req.rule.Limits()[0]
	oneToken := limit.Per / time.Duration(limit.Count)
	return limit.Capacity() + int64(d.RetryAfter/oneToken)
}
