//go:build nightly

package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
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

// Callers book and cancel turns at both builds through an upgrade and a rollback, and no two have the same
// turn. Beside them, workers wait for their turns, and keep the limit.
func TestBacklogOfEarlierCommit(t *testing.T) {
	old, this, names := earlier.Test(t, "replica_test.go"), os.Args[0], []string{"a", "b", "c"}
	s := newService(t, "")
	s.start(old, names...)
	b := &backlog{service: s, hasTickets: map[string]bool{}, turns: map[string][]bookedTurn{}}
	w := startWorkers(s)
	b.churn()
	for _, program := range []string{this, old} {
		for _, name := range names {
			s.remove(name).stop()
			s.start(program, name)
			b.hasTickets[name] = program == this
			w.use(s)
			b.churn()
			w.awaitCalls(t)
		}
		if program == this {
			b.expectVacantTurn()
		}
	}
}

// backlog holds turns of the rule queue. They are a minute apart, so the machine's speed can't blur them.
type backlog struct {
	*service
	hasTickets map[string]bool         // by replica
	turns      map[string][]bookedTurn // by key
}

type bookedTurn struct {
	time    time.Time
	receipt string
}

func (b *backlog) anyReplica() string { return pick(slices.Collect(maps.Keys(b.replicas))) }

// churn books three turns of each key, and cancels two, each at any replica.
func (b *backlog) churn() {
	for i := range 20 {
		key := fmt.Sprint(i)
		for range 3 {
			b.turns[key] = append(b.turns[key], b.book(key))
		}
		for range 2 {
			// The first turn is used at once, so it can't be cancelled.
			b.cancel(key, 1+rand.N(len(b.turns[key])-1))
		}
	}
}

// book asks for a ticket, or else queues as a build without tickets can.
func (b *backlog) book(key string) bookedTurn {
	name := b.anyReplica()
	path, body := "/take", fmt.Appendf(nil, `{"rule": "queue", "key": %q}`, key)
	if b.hasTickets[name] {
		path, body = "/wait", fmt.Appendf(nil, `{"rule": "queue", "key": %q, "book_within": 3600}`, key)
	}
	body, err := child.Call[Post, []byte](b.replicas[name].Process, "Post", Post{path, body})
	must(b.t, err)
	var answer struct {
		Delay   float64
		Receipt string
	}
	must(b.t, json.Unmarshal(body, &answer))
	turn := bookedTurn{time.Now().Add(time.Duration(answer.Delay * float64(time.Second))), answer.Receipt}
	if slices.ContainsFunc(b.turns[key], turn.isSame) {
		b.t.Errorf("%s at %s has given key %s a turn that another caller has: %s", path, name, key, body)
	}
	return turn
}

func (u bookedTurn) isSame(other bookedTurn) bool {
	return u.time.Sub(other.time).Abs() < time.Minute/2
}

func (b *backlog) cancel(key string, i int) {
	_, err := b.replicas[b.anyReplica()].post("/settle", map[string]any{"rule": "queue", "key": key, "receipt": b.turns[key][i].receipt, "cost": 0})
	must(b.t, err)
	b.turns[key] = slices.Delete(b.turns[key], i, i+1)
}

// expectVacantTurn checks that the next caller gets a turn that was cancelled in the middle of a queue.
func (b *backlog) expectVacantTurn() {
	const key = "new"
	for range 5 {
		b.turns[key] = append(b.turns[key], b.book(key))
	}
	cancelled := b.turns[key][3]
	b.cancel(key, 3)
	if next := b.book(key); !next.isSame(cancelled) {
		b.t.Errorf("after the upgrade, the next turn is at %v, want the cancelled one at %v", next.time, cancelled.time)
	}
}

// workers wait for turns of the rule provider, at whichever replicas run.
type workers struct {
	replicas atomic.Pointer[[]*process]
	calls    atomic.Int64
}

func startWorkers(s *service) *workers {
	w, began := new(workers), time.Now()
	w.use(s)
	var isOver atomic.Bool
	var running sync.WaitGroup
	s.t.Cleanup(func() {
		isOver.Store(true)
		running.Wait()
	})
	for range 20 {
		running.Go(func() {
			for !isOver.Load() {
				if _, err := pick(*w.replicas.Load()).post("/wait", map[string]any{"rule": "provider", "key": "a", "wait": 25}); err != nil {
					time.Sleep(10 * time.Millisecond) // the replica has stopped
					continue
				}
				if calls, elapsed := w.calls.Add(1), time.Since(began); calls > 1+int64(elapsed/providerInterval) {
					s.t.Errorf("%d calls within %v, want at most one in %v", calls, elapsed, providerInterval)
				}
			}
		})
	}
	return w
}

func (w *workers) use(s *service) { w.replicas.Store(new(slices.Collect(maps.Values(s.replicas)))) }

// awaitCalls waits until the whole queue has had its turns once more.
func (w *workers) awaitCalls(t *testing.T) {
	want := w.calls.Load() + 20
	must(t, replica.Await(func([]replica.State) error {
		if calls := w.calls.Load(); calls < want {
			return fmt.Errorf("the workers have made %d calls, want %d", calls, want)
		}
		return nil
	}))
}
