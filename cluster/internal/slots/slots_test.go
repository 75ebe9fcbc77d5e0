package slots

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	timeout   = 50 * time.Millisecond
	latency   = time.Millisecond
	maxLeases = 100
)

var (
	key1          = store.Digest{Hi: 7 << 54, Lo: 1}
	key1Partition = key1.Partition()
)

// replicas are tables that can call each other. One replica owns all partitions.
type replicas struct {
	*testing.T
	sync.WaitGroup // waits for all goroutines
	tables         map[replica.Incarnation]*Table
	owner, standby atomic.Uint64
	silent         sync.Map // the replicas that no call reaches or leaves
	loss           int      // percent of all calls that fail; the message may arrive later
	calls          atomic.Int64
	start          time.Time
	lag            lag.Monitor
}

// simulate runs a test with n replicas on simulated time. The first replica is the owner.
func simulate(t *testing.T, n int, test func(*replicas)) {
	synctest.Test(t, func(t *testing.T) {
		r := &replicas{T: t, tables: map[replica.Incarnation]*Table{}, start: time.Now()}
		r.owner.Store(1)
		t.Cleanup(r.Wait)
		for i := range n {
			self := replica.Incarnation(i + 1)
			r.tables[self] = New(Config{
				Self:      self,
				Owned:     func(int) bool { return r.owner.Load() == uint64(self) },
				Owner:     func(int) replica.Incarnation { return replica.Incarnation(r.owner.Load()) },
				Standby:   func(int) replica.Incarnation { return replica.Incarnation(r.standby.Load()) },
				KeepsCopy: func(int) bool { return r.standby.Load() == uint64(self) },
				Redirect:  func(int, replica.Incarnation) {},
				Call: func(to replica.Incarnation, kind uint8, payload []byte) ([]byte, error) {
					return r.call(self, to, kind, payload)
				},
				Now: r.now,
				Go:  func(_ string, f func()) { r.Go(f) },
				Lag: &r.lag, Timeout: timeout, MaxLeases: maxLeases,
			})
		}
		for _, table := range r.tables {
			r.Go(func() { table.Run(t.Context()) })
			r.Go(func() { table.RunLeases(t.Context()) })
		}
		test(r)
	})
}

func (r *replicas) now() clock.Instant {
	return clock.Instant(time.Since(r.start))
}

func (r *replicas) call(from, to replica.Incarnation, kind uint8, payload []byte) ([]byte, error) {
	r.calls.Add(1)
	if r.tables[to] == nil || to == from {
		return nil, errors.New("no such replica")
	}
	for _, end := range []replica.Incarnation{from, to} {
		if _, silent := r.silent.Load(end); silent {
			time.Sleep(timeout)
			return nil, errors.New("no answer")
		}
	}
	if rand.IntN(100) < r.loss {
		r.Go(func() {
			time.Sleep(rand.N(5 * timeout))
			_, _ = r.tables[to].HandleCall(from, kind, payload)
		})
		time.Sleep(timeout)
		return nil, errors.New("no answer")
	}
	time.Sleep(latency)
	answer, err := r.tables[to].HandleCall(from, kind, payload)
	time.Sleep(latency)
	return answer, err
}

// acquire asks for one of limit slots of key1.
func (r *replicas) acquire(id replica.Incarnation, limit int64) (granted bool, release func()) {
	r.Helper()
	slot, _, answered := r.tables[id].Acquire(r.Context(), key1, limit)
	if !answered {
		r.Errorf("replica %d has no answer", id)
	}
	return slot != nil, slot.Release
}

// ask sends a usage of key1. The default of its limit is 1.
func (r *replicas) ask(from, to replica.Incarnation, sc slotCounts) answer {
	r.Helper()
	sc.Digest, sc.Limit = key1, cmp.Or(sc.Limit, 1)
	payload, err := r.tables[to].HandleCall(from, CountsKind, appendCounts(nil, sc))
	if err != nil {
		r.Fatal(err)
	}
	answers, err := decodeAnswers(payload)
	if err != nil || len(answers) != 1 {
		r.Fatalf("decodeAnswers() = %+v, %v; want one answer", answers, err)
	}
	return answers[0]
}

// fill acquires slots of key1 on all replicas in turn until no slot is free.
func (r *replicas) fill(limit int64) (releases []func()) {
	r.Helper()
	for i := 0; ; i++ {
		granted, release := r.acquire(replica.Incarnation(i%len(r.tables)+1), limit)
		if !granted {
			return releases
		}
		releases = append(releases, release)
	}
}

// move makes another replica the owner, with the list of the previous owner.
func (r *replicas) move(to replica.Incarnation) {
	r.Helper()
	from := replica.Incarnation(r.owner.Swap(0))
	list := r.tables[from].Append(nil, key1Partition)
	time.Sleep(5 * latency)
	r.merge(to, list)
	r.owner.Store(uint64(to))
}

func (r *replicas) merge(to replica.Incarnation, list []byte) {
	r.Helper()
	if err := r.tables[to].Merge(key1Partition, list); err != nil {
		r.Fatal(err)
	}
}

func TestReplicasShareSlots(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		releases := r.fill(4)
		if len(releases) != 4 {
			t.Fatalf("%d requests run, want 4", len(releases))
		}
		time.Sleep(time.Minute)
		for i, release := range releases {
			if granted, _ := r.acquire(1, 4); granted {
				t.Errorf("a fifth request runs after a minute, and %d releases", i)
			}
			release()
			release() // has no effect
			if granted, _ := r.acquire(replica.Incarnation(3-i%3), 4); !granted {
				t.Errorf("release %d frees no slot", i)
			}
		}
	})
}

// A client whose requests follow each other is never denied because of its own last request.
func TestReleasedSlotIsFreeOnAllReplicas(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		for i := range 60 {
			granted, release := r.acquire(replica.Incarnation(i%3+1), 1)
			if !granted {
				t.Errorf("request %d is denied", i)
			}
			release()
		}
	})
}

func TestManyCallersUseAllSlots(t *testing.T) {
	simulate(t, 5, func(r *replicas) {
		const limit = 7
		var running, most, granted, denied atomic.Int64
		var callers sync.WaitGroup
		for i := range 60 {
			callers.Go(func() {
				random := rand.New(rand.NewPCG(uint64(i), 1))
				pause := func() { time.Sleep(time.Duration(random.Int64N(int64(20 * time.Millisecond)))) }
				for range 30 {
					ok, release := r.acquire(replica.Incarnation(random.IntN(5)+1), limit)
					if ok {
						granted.Add(1)
						n := running.Add(1)
						for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
						}
						pause()
						running.Add(-1)
						release()
					} else {
						denied.Add(1)
					}
					pause()
				}
			})
		}
		callers.Wait()
		if most.Load() != limit || granted.Load() < 100 || denied.Load() < 100 {
			t.Errorf("at most %d requests ran, %d were granted and %d denied; want %d, and at least 100 of each", most.Load(), granted.Load(), denied.Load(), limit)
		}
	})
}

func TestSlotsMoveWithTheOwnership(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		releases := r.fill(6)
		for _, to := range []replica.Incarnation{2, 3, 1, 2} {
			go r.move(to)
			synctest.Wait() // the previous owner has made its list
			if granted, _ := r.acquire(3, 6); granted {
				t.Errorf("a seventh request runs during the move to %d", to)
			}
			releases[0]()
			if granted, release := r.acquire(1, 6); !granted {
				t.Errorf("the slot that was released during the move to %d is not free", to)
			} else {
				releases = append(releases[1:], release)
			}
			time.Sleep(5 * time.Second)
			if granted, _ := r.acquire(2, 6); granted {
				t.Errorf("a seventh request runs 5 s after the move to %d", to)
			}
		}
	})
}

// The slots of a crashed owner become free after 3 s. The next owner knows all other slots.
func TestSlotsAfterACrash(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		r.fill(6) // two requests run on each replica
		r.silent.Store(replica.Incarnation(1), true)
		r.merge(2, r.tables[3].Append(nil, key1Partition))
		r.owner.Store(2)
		time.Sleep(countsTTL)
		for i, want := range []bool{true, true, false} {
			if granted, _ := r.acquire(replica.Incarnation(2+i%2), 6); granted != want {
				t.Errorf("request %d: Acquire() granted = %t, want %t", i, granted, want)
			}
		}
	})
}

func TestSlotsWithoutTheOwner(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		r.silent.Store(replica.Incarnation(1), true)
		began := time.Now()
		slot, _, answered := r.tables[2].Acquire(r.Context(), key1, 4)
		slot.Release()
		if took := time.Since(began); answered || took != timeout {
			t.Errorf("Acquire(silent owner) answered = %t after %v, want false after %v", answered, took, timeout)
		}
		for i, want := range []int64{1, 0, 0} {
			slot, remaining := r.tables[2].AcquireShare(key1, 2)
			if granted := slot != nil; granted != (i < 2) || remaining != want {
				t.Errorf("request %d: AcquireShare(2) = %t, %d; want %t, %d", i, granted, remaining, i < 2, want)
			}
		}
		r.silent.Clear()
		time.Sleep(2 * renewalInterval)
		if n := len(r.fill(4)); n != 2 {
			t.Errorf("%d of 4 slots are free beside the share of 2, want 2", n)
		}
	})
}

// The owner has granted a slot, but the caller has gone before the answer.
func TestSlotOfAGoneCallerIsFree(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		ctx, cancel := context.WithTimeout(r.Context(), latency)
		defer cancel()
		if _, _, answered := r.tables[2].Acquire(ctx, key1, 1); answered {
			t.Fatal("the answer came too early for this test")
		}
		time.Sleep(5 * latency)
		if granted, _ := r.acquire(1, 1); !granted {
			t.Error("the slot is not free")
		}
	})
}

// Replica 1 has granted the only slot to replica 2, and the answer is in flight. Whoever owns
// the key next must not grant the slot again, even if replica 1 has crashed.
func TestSlotWhoseAnswerIsUnderWay(t *testing.T) {
	for _, next := range []replica.Incarnation{2, 3} {
		simulate(t, 3, func(r *replicas) {
			answered := make(chan bool)
			go func() {
				granted, _ := r.acquire(2, 1)
				answered <- granted
			}()
			time.Sleep(latency)
			synctest.Wait()
			if next != 2 {
				r.merge(next, r.tables[2].Append(nil, key1Partition))
			}
			r.owner.Store(uint64(next))
			a := r.ask(4, next, slotCounts{Number: 1, Wanted: 1})
			if granted := <-answered; granted == (a.Granted == 1) || !a.Decided {
				t.Errorf("owner %d: replica 2 got the slot: %t; replica 4 got %+v; want a decision, and exactly one grant", next, granted, a)
			}
		})
	}
}

// A release doesn't reach the owner in time, but the next renewal does within a second.
func TestReleaseWhileTheOwnerIsSilent(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		_, release := r.acquire(2, 1)
		r.silent.Store(replica.Incarnation(1), true)
		began := time.Now()
		release()
		if took := time.Since(began); took != timeout {
			t.Errorf("release() returned after %v, want %v", took, timeout)
		}
		time.Sleep(timeout)
		r.silent.Clear()
		time.Sleep(renewalInterval + 2*latency)
		if granted, _ := r.acquire(1, 1); !granted {
			t.Error("the slot is not free")
		}
	})
}

// The first answer to a usage can be lost.
func TestRepeatedUsageGetsTheSameAnswer(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		sc := slotCounts{Number: 1, Wanted: 2, Limit: 5}
		first, second := r.ask(2, 1, sc), r.ask(2, 1, sc)
		if first != second || first.Granted != 2 || first.Free != 3 {
			t.Errorf("ask(same usage) = %+v, then %+v; want equal answers with 2 granted and 3 free", first, second)
		}
	})
}

func TestOvertakenUsageIsIgnored(t *testing.T) {
	simulate(t, 2, func(r *replicas) {
		r.ask(2, 1, slotCounts{Number: 2})
		if a := r.ask(2, 1, slotCounts{Number: 1, Wanted: 1}); a.Decided {
			t.Errorf("ask(overtaken usage) = %+v, want undecided", a)
		}
		if granted, _ := r.acquire(1, 1); !granted {
			t.Error("an overtaken usage has taken the slot")
		}
	})
}

func TestNothingHappensWhileNothingRuns(t *testing.T) {
	simulate(t, 3, func(r *replicas) {
		for _, release := range r.fill(6) {
			release()
		}
		before := r.calls.Load()
		time.Sleep(2 * countsTTL)
		for id, table := range r.tables {
			if table.renew() > 0 {
				t.Errorf("replica %d still has a key", id)
			}
		}
		time.Sleep(24 * time.Hour)
		if n := r.calls.Load() - before; n != 0 {
			t.Errorf("idle replicas made %d calls, want 0", n)
		}
	})
}

func TestStoppedTableKeepsNoKeys(t *testing.T) {
	stopped := make(chan struct{})
	close(stopped)
	table := New(Config{Stopped: stopped})
	for share := range int64(3) {
		slot, _ := table.AcquireShare(key1, share)
		slot.Release()
		if n := len(table.keys[key1Partition]); n != 0 {
			t.Errorf("%d keys after a request with a share of %d, want 0", n, share)
		}
	}
}

func TestMalformedMessages(t *testing.T) {
	table := New(Config{Now: func() clock.Instant { return 0 }})
	if _, err := table.HandleCall(1, CountsKind, make([]byte, 47)); err == nil {
		t.Error("HandleCall accepts an incomplete usage")
	}
	if err := table.Merge(0, make([]byte, 1)); err == nil {
		t.Error("Merge accepts an incomplete list")
	}
}

// Only the silence of others is a failure.
func TestRequesterThatWasPausedWaitsAgain(t *testing.T) {
	for pause, wantAnswer := range map[time.Duration]bool{0: false, 2 * timeout: true} {
		simulate(t, 2, func(r *replicas) {
			r.silent.Store(replica.Incarnation(2), true)
			r.Go(func() {
				time.Sleep(timeout / 2)
				r.lag.Record(pause)
				r.silent.Clear()
			})
			slot, _, answered := r.tables[2].Acquire(r.Context(), key1, 1)
			defer slot.Release()
			if answered != wantAnswer {
				r.Errorf("after a pause of %v: Acquire() answered = %t, want %t", pause, answered, wantAnswer)
			}
		})
	}
}

// The key moves between any two renewals, so each reaches a former owner first.
func TestRenewalsFollowTheKey(t *testing.T) {
	simulate(t, 4, func(r *replicas) {
		var route atomic.Uint64
		route.Store(1)
		runner := r.tables[4]
		runner.Owner = func(int) replica.Incarnation { return replica.Incarnation(route.Load()) }
		runner.Redirect = func(_ int, owner replica.Incarnation) { route.Store(uint64(owner)) }
		_, release := r.acquire(4, 1)
		defer release()
		time.Sleep(renewalInterval / 2)
		for i := range 6 {
			r.move(replica.Incarnation((i+1)%3 + 1))
			time.Sleep(renewalInterval)
			if granted, _ := r.acquire(1, 1); granted {
				r.Fatalf("after %d moves, a second request runs", i+1)
			}
		}
		r.move(2)
		if granted, _ := r.acquire(4, 2); !granted {
			r.Error("a request doesn't follow the key")
		}
	})
}
