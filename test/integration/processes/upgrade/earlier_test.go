//go:build nightly

package upgrade

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/earlier"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// Under load, replicas with snapshots go from the earlier commit to this build, and back. Every
// quota then has counted exactly the costs of its requests, whichever build settled them. A job
// imports and reads other quotas throughout, and none of its calls fails.
func TestUpgradeFromEarlierCommit(t *testing.T) {
	old, this, names := earlier.Test(t, "replica_test.go"), os.Args[0], []string{"a", "b", "c"}
	s := newService(t, "")
	s.snapshots = t.TempDir()
	s.start(old, names...)
	l := newLoad(s)
	job := &quotaJob{load: l}

	for _, deploy := range []struct{ name, program string }{{"the upgrade", this}, {"the rollback", old}} {
		l.runDuring(job, func() {
			for _, name := range names {
				l.drain(s.replicas[name])
				s.remove(name).stop()
				s.start(deploy.program, name)
				l.add(s.replicas[name])
				l.awaitRequests()
			}
		})
		t.Logf("after %s, %d quotas have been imported and read back", deploy.name, job.steps)
		l.check(deploy.name)
		s.check(deploy.name)
	}

	// Only the snapshots carry the counts across these restarts, and the receipts outlive them.
	for _, program := range []string{this, old} {
		var open []reservation
		for _, a := range l.accounts {
			r, err := a.reserve(pick(l.replicas))
			must(t, err)
			open = append(open, r)
		}
		for _, name := range names {
			l.drain(s.replicas[name])
			s.remove(name).stop()
		}
		s.start(program, names...)
		for _, name := range names {
			l.add(s.replicas[name])
		}
		for _, r := range open {
			must(t, r.settle(pick(l.replicas)))
		}
		l.check("a restart of all")
	}
}

// load reserves tokens and settles them, through the JSON API of a service's replicas.
type load struct {
	t        *testing.T
	accounts []*account
	requests atomic.Int64 // that were settled

	mu       sync.RWMutex // each request holds it for reading, so that drain waits for them
	replicas []*process
}

func newLoad(s *service) *load {
	l := &load{t: s.t}
	for _, p := range s.replicas {
		l.add(p)
	}
	for _, rule := range quotas {
		for i := range 50 {
			l.accounts = append(l.accounts, &account{rule: rule.Name(), key: fmt.Sprint("key ", i)})
		}
	}
	return l
}

func (l *load) add(p *process) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replicas = append(l.replicas, p)
}

// drain sends no more requests to a replica, and waits for those that run.
func (l *load) drain(p *process) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replicas = slices.DeleteFunc(l.replicas, func(q *process) bool { return q == p })
}

// runDuring makes requests, and runs the job, until f returns.
func (l *load) runDuring(job *quotaJob, f func()) {
	var isOver atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer isOver.Store(true)
	for _, step := range append(slices.Repeat([]func() error{l.request}, 8), job.step) {
		clients.Go(func() {
			for !isOver.Load() {
				if err := step(); err != nil {
					l.t.Error(err)
					return
				}
				time.Sleep(rand.N(10 * time.Millisecond))
			}
		})
	}
	l.awaitRequests()
	f()
}

// awaitRequests waits until each account has had a few more requests.
func (l *load) awaitRequests() {
	for want := l.requests.Load() + 5*int64(len(l.accounts)); l.requests.Load() < want; {
		if l.t.Failed() {
			l.t.FailNow()
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// request reserves tokens at one replica, and settles them at any.
func (l *load) request() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	defer l.requests.Add(1)
	a, p := pick(l.accounts), pick(l.replicas)
	r, err := a.reserve(p)
	if err != nil {
		return err
	}
	if a.rule != "slack" { // elsewhere, a refund could overtake the report of its charge
		p = pick(l.replicas)
	}
	return r.settle(p)
}

// check waits until each account's usage equals its costs. Charges under slack arrive a little later.
func (l *load) check(after string) {
	l.t.Helper()
	var total int64
	for _, a := range l.accounts {
		p, costs := pick(l.replicas), a.costs.Load()
		must(l.t, replica.Await(func([]replica.State) error {
			usage, err := p.post("/usage", map[string]any{"rule": a.rule, "key": a.key})
			if err != nil {
				return err
			}
			if used := usage.Limits[0].Used; used != costs {
				return fmt.Errorf("after %s, %s has used %d tokens of %s, want %d", after, a.key, used, a.rule, costs)
			}
			return nil
		}))
		total += costs
	}
	l.t.Logf("after %s, all %d tokens of %d requests are counted", after, total, l.requests.Load())
}

// account is a key under one of the quotas.
type account struct {
	rule, key string
	costs     atomic.Int64
}

// reservation is a charge that awaits its true cost.
type reservation struct {
	*account
	receipt string
}

const reservedTokens = 5

func (a *account) reserve(p *process) (reservation, error) {
	taken, err := p.post("/take", map[string]any{"rule": a.rule, "key": a.key, "cost": reservedTokens})
	if taken.Degraded {
		err = fmt.Errorf("%s has decided about %s under %s without its owner", p.Name, a.key, a.rule)
	}
	return reservation{a, taken.Receipt}, err
}

// settle refunds the charge, or lowers, keeps or raises it.
func (r reservation) settle(p *process) error {
	cost := rand.N[int64](2 * reservedTokens)
	r.costs.Add(cost)
	_, err := p.post("/settle", map[string]any{"rule": r.rule, "key": r.key, "receipt": r.receipt, "cost": cost})
	return err
}

// answer has the fields of the JSON API's answers that the test reads.
type answer struct {
	Receipt  string
	Degraded bool
	Used     int64 // of a quota
	Limits   []struct{ Used int64 }
}

func (p *process) post(path string, fields map[string]any) (a answer, err error) {
	body, err := json.Marshal(fields)
	if err != nil {
		return a, err
	}
	body, err = child.Call[Post, []byte](p.Process, "Post", Post{path, body})
	if err != nil {
		return a, err
	}
	err = json.Unmarshal(body, &a)
	return a, err
}

func pick[T any](list []T) T { return list[rand.N(len(list))] }
