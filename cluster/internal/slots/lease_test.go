package slots

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// plenty is a limit that no test reaches.
const plenty = 1000

// lease takes a lease of key1.
func (r *replicas) lease(id replica.Incarnation, number uint64, ttl time.Duration) error {
	r.Helper()
	slot, _, _ := r.tables[id].Acquire(r.Context(), key1, plenty)
	if slot == nil {
		r.Fatalf("replica %d got no slot", id)
	}
	return slot.Lease(context.Background(), number, ttl)
}

func (r *replicas) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// expectTaken checks how many slots of key1 the owner counts as taken.
func (r *replicas) expectTaken(want int64, when string) {
	r.Helper()
	slot, remaining, _ := r.tables[replica.Incarnation(r.owner.Load())].Acquire(r.Context(), key1, plenty)
	slot.Release()
	if got := plenty - 1 - remaining; got != want {
		r.Errorf("%s: %d slots are taken, want %d", when, got, want)
	}
}

// crash silences the owner. next takes over with the consent of all replicas that still answer.
func (r *replicas) crash(next, standby replica.Incarnation) {
	r.silent.Store(replica.Incarnation(r.owner.Swap(0)), true)
	for id, table := range r.tables {
		if _, isSilent := r.silent.Load(id); !isSilent && id != next {
			r.merge(next, table.Append(nil, key1Partition))
		}
	}
	r.standby.Store(uint64(standby))
	r.owner.Store(uint64(next))
}

func TestLeaseIsChangedByAnyReplica(t *testing.T) {
	const ttl = 10 * time.Second
	for first := range replica.Incarnation(3) {
		simulate(t, 3, func(r *replicas) {
			a, b, c := r.tables[first+1], r.tables[(first+1)%3+1], r.tables[(first+2)%3+1]
			r.must(r.lease(a.Self, 1, ttl))
			time.Sleep(ttl - time.Second)
			r.must(b.RenewLease(r.Context(), key1, 1, ttl))
			time.Sleep(ttl - 5*latency)
			r.expectTaken(1, "before the end of the renewed ttl")
			time.Sleep(5 * latency)
			r.expectTaken(0, "after the ttl")
			r.must(c.RenewLease(r.Context(), key1, 1, ttl))
			r.expectTaken(1, "after a late renewal")
			r.must(a.EndLease(r.Context(), key1, 1, ttl))
			r.must(b.EndLease(r.Context(), key1, 1, ttl))
			r.expectTaken(0, "after the end")
			r.must(c.RenewLease(r.Context(), key1, 1, ttl))
			r.expectTaken(0, "after a renewal that the end has overtaken")
			time.Sleep(time.Minute)
			for id, table := range r.tables {
				if got, want := table.LapsedLeases(), map[replica.Incarnation]int64{1: 1}[id]; got != want {
					t.Errorf("replica %d: LapsedLeases() = %d, want %d", id, got, want)
				}
				table.mu.Lock()
				if n := len(table.leases.byExpiry) + len(table.keys[key1Partition]) + len(table.leases.outboxes) + table.leases.unconfirmed; n != 0 {
					t.Errorf("replica %d keeps %d items after the last lease, want 0", id, n)
				}
				table.mu.Unlock()
			}
		})
	}
}

func TestWaiterGetsTheSlotOfALease(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		for number, end := range []func(){func() {}, func() { _ = r.tables[1].EndLease(r.Context(), key1, 1, time.Hour) }} {
			const after = 2500 * time.Millisecond
			r.must(r.lease(2, uint64(number), []time.Duration{after, time.Hour}[number]))
			began := time.Now()
			time.AfterFunc(after, end)
			release := r.wait(3, 1)
			if late := time.Since(began) - after; late.Abs() > 2*latency {
				t.Errorf("lease %d: the waiter started %v after its end, want at once", number, late)
			}
			release()
		}
	})
}

// While slots become leases, with lost and late messages, the limit is neither exceeded nor lowered.
func TestSlotBecomesALeaseAtOnce(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		const limit = 3
		r.loss = 10
		var numbers atomic.Uint64
		var running, done atomic.Int64
		for range 12 {
			r.Go(func() {
				anyTable := func() *Table { return r.tables[replica.Incarnation(1+rand.IntN(3))] }
				for range 5 {
					slot, _, err := anyTable().Wait(r.Context(), key1, fixed(limit), 0)
					if err != nil {
						return
					}
					number := numbers.Add(1)
					_ = slot.Lease(context.Background(), number, time.Hour)
					if n := running.Add(1); n > limit {
						t.Errorf("%d jobs run, want at most %d", n, limit)
					}
					time.Sleep(rand.N(5 * time.Second))
					running.Add(-1)
					_ = anyTable().EndLease(r.Context(), key1, number, time.Hour)
					done.Add(1)
				}
			})
		}
		time.Sleep(5 * time.Minute)
		if done.Load() != 60 {
			t.Errorf("%d jobs are done, want 60", done.Load())
		}
		r.expectTaken(0, "after all jobs")
	})
}

func TestLeasesSurviveMovesAndCrashes(t *testing.T) {
	simulate(t, 5, func(r *replicas) {
		r.standby.Store(2)
		for number := range uint64(5) {
			r.must(r.lease(5, number, time.Hour))
		}
		time.Sleep(copyInterval)
		r.crash(2, 3)
		r.expectTaken(5, "after the first crash")
		time.Sleep(2 * placementInterval)
		r.crash(3, 0)
		r.expectTaken(5, "after the crash of the next owner")
		r.move(4)
		r.expectTaken(5, "after a transfer")
	})
}

func TestStandbyCatchesUpAfterLostCopies(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		r.standby.Store(2)
		r.must(r.lease(1, 1, time.Hour))
		time.Sleep(time.Second)
		r.silent.Store(replica.Incarnation(2), true)
		r.must(r.tables[1].EndLease(r.Context(), key1, 1, time.Hour))
		r.must(r.lease(1, 2, time.Hour))
		r.must(r.lease(1, 3, time.Hour))
		time.Sleep(3 * time.Second)
		r.silent.Clear()
		time.Sleep(2 * copyRetryDelay)
		r.crash(2, 0)
		r.expectTaken(2, "after the crash")
	})
}

// Whenever the owner crashes, a former standby doesn't bring back a lease that has ended.
func TestFormerStandbyRevivesNoLease(t *testing.T) {
	for after := time.Second; after < 2*endedTTL; after += time.Second {
		simulate(t, 3, func(r *replicas) {
			r.standby.Store(2)
			r.must(r.lease(1, 1, time.Hour))
			time.Sleep(time.Second)
			r.standby.Store(3)
			r.must(r.tables[1].EndLease(r.Context(), key1, 1, time.Hour))
			time.Sleep(after)
			r.crash(3, 0)
			r.expectTaken(0, "with a crash after "+after.String())
		})
	}
}

func TestChangesWithoutTheOwnerReachTheNextOne(t *testing.T) {
	for _, next := range []replica.Incarnation{2, 3} {
		simulate(t, 3, func(r *replicas) {
			r.standby.Store(2)
			r.must(r.lease(1, 1, time.Hour))
			time.Sleep(time.Second)
			r.silent.Store(replica.Incarnation(1), true)
			requester := r.tables[3]
			if err := requester.EndLease(r.Context(), key1, 1, time.Hour); !errors.Is(err, bucket.ErrNoOwner) {
				t.Errorf("EndLease(silent owner) = %v, want %v", err, bucket.ErrNoOwner)
			}
			for number := range uint64(3) {
				slot, _ := requester.AcquireShare(key1, 2)
				if got, want := slot != nil, number < 2; got != want {
					t.Fatalf("lease %d: AcquireShare(2) granted = %t, want %t", number, got, want)
				}
				if slot != nil {
					r.must(slot.Lease(context.Background(), 2+number, time.Hour))
				}
			}
			time.Sleep(5 * time.Second)
			r.crash(next, 0)
			r.expectTaken(2, "after the takeover")
			time.Sleep(2 * renewalInterval)
			requester.mu.Lock()
			defer requester.mu.Unlock()
			if n := requester.leases.unconfirmed; n != 0 {
				t.Errorf("with owner %d, %d changes stay unconfirmed, want 0", next, n)
			}
		})
	}
}

func TestLeasesAreBounded(t *testing.T) {
	for _, requester := range []replica.Incarnation{1, 2} {
		simulate(t, 2, func(r *replicas) {
			for number := range uint64(maxLeases) {
				r.must(r.lease(requester, number, time.Hour))
			}
			if err := r.lease(requester, maxLeases, time.Hour); !errors.Is(err, bucket.ErrNoMemory) {
				t.Errorf("Lease(full owner) = %v, want %v", err, bucket.ErrNoMemory)
			}
			if err := r.tables[requester].RenewLease(r.Context(), key1, plenty, time.Hour); !errors.Is(err, bucket.ErrNoMemory) {
				t.Errorf("RenewLease(lapsed lease, full owner) = %v, want %v", err, bucket.ErrNoMemory)
			}
			r.must(r.tables[requester].RenewLease(r.Context(), key1, 0, time.Hour))
			r.expectTaken(maxLeases, "when the owner is full")
			for number := range uint64(3 * maxLeases) {
				r.must(r.tables[requester].EndLease(r.Context(), key1, number, time.Hour))
			}
			r.expectTaken(0, "after all ends")
			r.must(r.lease(requester, plenty, time.Hour))
			r.tables[1].mu.Lock()
			defer r.tables[1].mu.Unlock()
			if n := r.tables[1].leases.ended.total; n != maxLeases {
				t.Errorf("the owner remembers %d ends, want %d", n, maxLeases)
			}
		})
	}
}

// A rule that leaks leases, or ends very many, takes no room that another rule needs. That holds even
// after the owner has taken over the leaked leases of a second replica.
func TestRuleLeavesRoomForOthers(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		owner, flooded := r.tables[1], store.Digest{Hi: key1.Hi, Lo: 5 << 32}
		var takenOver []lease
		for number := range uint64(10 * maxLeases) {
			_ = owner.RenewLease(r.Context(), flooded, number, time.Hour)
			r.must(owner.EndLease(r.Context(), flooded, 1<<20+number, time.Hour))
			takenOver = append(takenOver, lease{leaseID: leaseID{flooded, 2<<20 + number}, Expire: clock.Instant(time.Hour)})
		}
		r.merge(1, appendLeases(nil, takenOver))
		if taken, _ := owner.Taken(r.Context(), flooded); taken != 2*maxLeases {
			t.Errorf("the flooded rule has %d leases, want %d", taken, 2*maxLeases)
		}
		const others = maxLeases / 4
		for number := range uint64(others) {
			r.must(r.lease(2, number, time.Hour))
		}
		r.expectTaken(others, "beside the flood")
		r.must(r.tables[2].EndLease(r.Context(), key1, 0, time.Hour))
		r.must(r.tables[2].RenewLease(r.Context(), key1, 0, time.Hour))
		r.expectTaken(others-1, "after a late renewal beside the flood")
	})
}

// The ends of long leases leave room for a recent one, so a late renewal still has no effect.
func TestEndsOfLongLeasesLeaveRoom(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		for number := range uint64(2 * maxLeases) {
			r.must(r.tables[2].EndLease(r.Context(), key1, number, time.Hour))
		}
		time.Sleep(endedTTL + time.Second)
		r.must(r.tables[2].EndLease(r.Context(), key1, plenty, time.Hour))
		r.must(r.tables[2].RenewLease(r.Context(), key1, plenty, time.Hour))
		r.expectTaken(0, "after a late renewal")
	})
}

func TestEndDuringARenewalReachesTheOwner(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		r.must(r.lease(1, 1, time.Hour))
		r.Go(func() { _ = r.tables[2].RenewLease(r.Context(), key1, 1, time.Hour) })
		time.Sleep(latency / 2)
		r.must(r.tables[2].EndLease(r.Context(), key1, 1, time.Hour))
		r.expectTaken(0, "after the end")
	})
}

func TestUnconfirmedChangesAreBounded(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		r.silent.Store(replica.Incarnation(1), true)
		ctx, cancel := context.WithCancel(r.Context())
		cancel()
		for range 2 { // the changes of the first round have lapsed in the second
			for i := range maxLeases + 1 {
				want := bucket.ErrNoOwner
				if i == maxLeases {
					want = bucket.ErrNoMemory
				}
				if err := r.tables[2].RenewLease(ctx, key1, rand.Uint64(), time.Second); !errors.Is(err, want) {
					t.Fatalf("change %d: RenewLease() = %v, want %v", i, err, want)
				}
			}
			time.Sleep(3 * time.Second)
		}
	})
}
