package slots

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

func fixed(limit int) func() int64 { return func() int64 { return int64(limit) } }

// wait waits for one of limit slots of key1, until the end of the test.
func (r *replicas) wait(id replica.Incarnation, limit int) (release func()) {
	r.Helper()
	slot, _, err := r.tables[id].Wait(r.Context(), key1, fixed(limit), 0)
	if err != nil && r.Context().Err() == nil {
		r.Errorf("replica %d: Wait() = %v, want a slot", id, err)
	}
	return slot.Release
}

// Twenty jobs share one slot. Each runs in its turn, and takes 3 calls at most. No job runs at the
// owner, where no call is necessary.
func TestWaitingCallersRunInOrder(t *testing.T) {
	simulate(t, 4, func(r *replicas) {
		var order []int
		for i := range 20 {
			r.Go(func() {
				release := r.wait(2+rand.N(replica.Incarnation(3)), 1)
				order = append(order, i) // the slot is a lock
				time.Sleep(10 * time.Millisecond)
				release()
			})
			time.Sleep(3 * time.Millisecond)
		}
		time.Sleep(20*(10*time.Millisecond+3*latency) - 60*time.Millisecond)
		synctest.Wait()
		if len(order) != 20 || !slices.IsSorted(order) {
			t.Errorf("the jobs ran in the order %v, want 0 to 19", order)
		}
		if calls := r.calls.Load(); calls > 3*20 {
			t.Errorf("20 jobs made %d calls, want at most 3 each", calls)
		}
	})
}

// Several slots become free together, and the first callers are on different replicas.
func TestManyFreeSlotsKeepTheOrder(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		releases := r.fill(5)
		var order []int
		var mu sync.Mutex
		for i := range 12 {
			r.Go(func() {
				r.wait([]replica.Incarnation{2, 3, 3, 1, 2, 1, 3, 2, 2, 1, 1, 3}[i], 5)
				mu.Lock()
				defer mu.Unlock()
				order = append(order, i)
			})
			time.Sleep(100 * time.Millisecond)
		}
		for _, release := range releases {
			r.Go(release)
		}
		time.Sleep(20 * latency)
		synctest.Wait()
		slices.Sort(order)
		if !slices.Equal(order, []int{0, 1, 2, 3, 4}) {
			t.Errorf("callers %v have slots, want 0 to 4", order)
		}
	})
}

func TestCancelledCallerLeavesTheQueue(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		release := r.wait(1, 1)
		ctx, cancel := context.WithCancelCause(r.Context())
		cancelled := make(chan error)
		for _, id := range []replica.Incarnation{1, 2} {
			r.Go(func() {
				slot, _, err := r.tables[id].Wait(ctx, key1, fixed(1), 0)
				slot.Release()
				cancelled <- err
			})
		}
		time.Sleep(time.Minute)
		var got atomic.Bool
		r.Go(func() {
			r.wait(3, 1)
			got.Store(true)
		})
		time.Sleep(time.Minute)
		why := errors.New("the client has gone")
		cancel(why)
		for range 2 {
			if err := <-cancelled; !errors.Is(err, why) {
				t.Errorf("Wait(cancelled context) = %v, want %v", err, why)
			}
		}
		release()
		time.Sleep(10 * latency)
		if !got.Load() {
			t.Error("the slot doesn't reach the next caller")
		}
	})
}

// While no replica owns the key, the callers ask less and less often.
func TestWaitingWithoutAnOwner(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		r.owner.Store(0)
		var got atomic.Bool
		r.Go(func() {
			r.wait(2, 1)
			got.Store(true)
		})
		time.Sleep(10 * time.Second)
		if calls := r.calls.Load(); calls > 100 {
			t.Errorf("%d calls in 10 s, want at most 100", calls)
		}
		r.owner.Store(1)
		time.Sleep(renewalInterval + 10*latency)
		if !got.Load() {
			t.Error("the caller has no slot")
		}
	})
}

func TestQueueHasABound(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		release := r.wait(1, 1)
		ctx, cancel := context.WithCancel(r.Context())
		for range maxQueue {
			r.Go(func() { _, _, _ = r.tables[2].Wait(ctx, key1, fixed(1), 0) })
		}
		synctest.Wait()
		if _, _, err := r.tables[2].Wait(ctx, key1, fixed(1), 0); err != bucket.ErrQueueFull {
			t.Errorf("caller %d: Wait() = %v, want ErrQueueFull", maxQueue+1, err)
		}
		cancel()
		synctest.Wait()
		release()
		r.wait(2, 1)()
	})
}

// An operator may change the limit while callers wait.
func TestHigherLimitWakesCallers(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		var limit, running atomic.Int64
		limit.Store(1)
		for i := range 12 {
			r.Go(func() {
				if _, _, err := r.tables[replica.Incarnation(i%3+1)].Wait(r.Context(), key1, limit.Load, 0); err == nil {
					running.Add(1)
				}
			})
		}
		for _, n := range []int64{1, 3, 8} {
			limit.Store(n)
			time.Sleep(renewalInterval + 10*latency)
			if running.Load() != n {
				t.Errorf("%d requests run under a limit of %d", running.Load(), n)
			}
		}
	})
}

// A caller that doesn't wait gets no slot before callers that wait.
func TestAcquireDoesNotOvertake(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		releases := r.fill(2)
		r.Go(func() { r.wait(2, 2) })
		time.Sleep(time.Second)
		releases[0]()
		if granted, _ := r.acquire(1, 2); granted {
			t.Error("a caller has overtaken the queue")
		}
		releases[1]()
		if granted, _ := r.acquire(1, 2); !granted {
			t.Error("the second slot is not free")
		}
	})
}

// jobs are requests that wait for one of limit slots of key1, and then run. The test fails if more
// requests run, or if a slot is free for longer than bound although a request waits.
type jobs struct {
	*replicas
	limit int
	bound time.Duration

	mu   sync.Mutex
	runs map[replica.Incarnation]int
	wait map[replica.Incarnation]int
	idle time.Time // a slot is free since then although a request waits, or zero
}

func newJobs(r *replicas, limit int, bound time.Duration) *jobs {
	return &jobs{replicas: r, limit: limit, bound: bound, runs: map[replica.Incarnation]int{}, wait: map[replica.Incarnation]int{}}
}

// count adds to the running and waiting requests of a replica, and returns the number of all
// waiting requests. A silent replica has crashed.
func (j *jobs) count(id replica.Incarnation, run, wait int) (waiting int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if _, silent := j.silent.Load(id); silent {
		run, wait = -j.runs[id], -j.wait[id]
	}
	j.runs[id] += run
	j.wait[id] += wait
	running := 0
	for id := range j.tables {
		running += j.runs[id]
		waiting += j.wait[id]
	}
	if running > j.limit {
		j.Errorf("%d requests run at %v, want at most %d", running, time.Duration(j.now()), j.limit)
	}
	if !j.idle.IsZero() && time.Since(j.idle) > j.bound {
		j.Errorf("a slot was free for %v at %v", time.Since(j.idle), time.Duration(j.now()))
	}
	switch {
	case running == j.limit || waiting == 0:
		j.idle = time.Time{}
	case j.idle.IsZero():
		j.idle = time.Now()
	}
	return waiting
}

// run waits until ctx ends, and then runs for the time d.
func (j *jobs) run(ctx context.Context, id replica.Incarnation, d time.Duration) {
	j.count(id, 0, 1)
	slot, _, err := j.tables[id].Wait(ctx, key1, fixed(j.limit), 0)
	defer slot.Release()
	if err != nil {
		j.count(id, 0, -1)
		return
	}
	j.count(id, 1, -1)
	time.Sleep(d)
	j.count(id, -1, 0)
}

// crash silences a replica. If the replica was the owner, the next owner takes over.
func (j *jobs) crash(id, next replica.Incarnation) {
	j.mu.Lock()
	j.idle = time.Time{} // the bound counts from the last crash
	j.mu.Unlock()
	j.silent.Store(id, true)
	j.count(id, 0, 0)
	if !j.owner.CompareAndSwap(uint64(id), 0) {
		return
	}
	time.Sleep(time.Second)
	for id, table := range j.tables {
		if _, silent := j.silent.Load(id); !silent && id != next {
			j.merge(next, table.Append(nil, key1Partition))
		}
	}
	j.owner.Store(uint64(next))
}

// A crashed replica has running and waiting requests, before the callers of other replicas.
func TestCrashedReplicaDoesNotBlockTheQueue(t *testing.T) {
	for first := range replica.Incarnation(3) {
		simulate(t, 3, func(r *replicas) {
			j := newJobs(r, 2, countsTTL)
			for i := range replica.Incarnation(12) {
				r.Go(func() { j.run(r.Context(), (first+i/3)%3+1, 10*time.Second) })
				time.Sleep(100 * time.Millisecond)
			}
			j.crash(first+1, (first+1)%3+1)
			time.Sleep(time.Minute)
			if waiting := j.count(1, 0, 0); waiting > 0 {
				t.Errorf("after a minute %d requests wait", waiting)
			}
		})
	}
}

// Messages are lost, repeated and late, the ownership moves, and replicas crash.
func TestWaitingDuringFaults(t *testing.T) {
	for seed := range uint64(15) {
		simulate(t, 5, func(r *replicas) {
			random := rand.New(rand.NewPCG(seed, 1))
			r.loss = random.IntN(20)
			j := newJobs(r, 1+random.IntN(3), countsTTL+renewalInterval)
			for i := range replica.Incarnation(25) {
				r.Go(func() {
					for r.Context().Err() == nil {
						ctx, cancel := context.WithTimeout(r.Context(), rand.N(2*time.Second))
						j.run(ctx, i%5+1, rand.N(50*time.Millisecond))
						cancel()
					}
				})
			}
			for i := range replica.Incarnation(30) {
				time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
				if next := 3 + i%3; i == 10 || i == 20 {
					j.crash(i/10, next)
				} else {
					r.move(next)
				}
			}
		})
	}
}

// A slot is granted, but the waiting replica can't use the message. Nobody waits for the next
// renewal.
func TestGrantIsNotLost(t *testing.T) {
	for name, disturb := range map[string]func(r *replicas){
		"the owner can't reach the replica yet": func(r *replicas) {
			r.silent.Store(replica.Incarnation(2), true)
			time.AfterFunc(10*latency, r.silent.Clear)
		},
		"the replica has made a later usage for a claim": func(r *replicas) { r.tables[2].Append(nil, key1Partition) },
	} {
		simulate(t, 2, func(r *replicas) {
			release := r.wait(1, 1)
			var got atomic.Bool
			r.Go(func() {
				r.wait(2, 1)
				got.Store(true)
			})
			time.Sleep(renewalInterval + 10*latency)
			disturb(r)
			release()
			time.Sleep(2 * timeout)
			if !got.Load() {
				t.Errorf("%s: the slot is idle", name)
			}
		})
	}
}
