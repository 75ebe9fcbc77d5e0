package ownership

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

// twentyPerDay is the rule of most tests here.
var twentyPerDay = ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 20, Per: day, Burst: 20})

// takeByCopy has the standby decide n requests for a key, and returns how many are allowed.
func (g *group) takeByCopy(standby *member, rule *limit.Rule, key string, n int) (allowed int) {
	for range n {
		var v store.Verdict
		r := store.Request{Rule: rule, Digest: digestOf(key), Tokens: 1}
		if !standby.DecideByCopy(&r, g.nextID(standby), g.now(), &v) {
			// The copy is closed while a report is written. A requester would try again, too.
			time.Sleep(time.Microsecond)
			standby.DecideByCopy(&r, g.nextID(standby), g.now(), &v)
		}
		if v.Allowed {
			allowed++
		}
	}
	return allowed
}

func (g *group) nextID(requester *member) transport.ID {
	requester.counter++
	return transport.ID{Requester: uint64(requester.Self), First: 99, Counter: requester.counter}
}

// standby returns the standby of a key.
func (g *group) standby(key string) *member {
	return g.find(g.owner(key).status(digestOf(key).Partition()).Standby)
}

// usedOf returns the consumption of a key under twentyPerDay by the buckets of m: a request
// for the whole burst must wait until the consumption is gone.
func usedOf(m *member, key string) int64 {
	var v store.Verdict
	m.Store.DecideFromCopy(&store.Request{Rule: twentyPerDay, Digest: digestOf(key), Op: store.Peek, Tokens: 20}, m.Now(), &v)
	perToken := day / 20
	return (int64(v.RetryAfter) + perToken - 1) / perToken
}

// The requester and the standby have both admitted a request that the owner has admitted, too. All
// report it, and the owner charges it once.
func TestOneChargeForEachRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		owner, standby := g.owner("k"), g.standby("k")
		id := g.nextID(standby)
		r := store.Request{Rule: twentyPerDay, Digest: digestOf("k"), Tokens: 1}
		var v store.Verdict
		owner.Store.Decide(&r, g.now(), &v)
		owner.Answers.Remember(id, r.Digest.Partition(), 1, &v, g.now())
		standby.DecideByCopy(&r, id, g.now(), &v)
		for _, m := range g.all {
			if m != owner && m != standby {
				m.RecordCharge(&r, id, r.Tokens, g.now())
			}
		}
		time.Sleep(500 * time.Millisecond)
		if used := usedOf(owner, "k"); used != 1 {
			t.Errorf("%d tokens are charged, want 1", used)
		}
	})
}

// A requester has recorded a charge, and is the owner meanwhile. The standby reports the same request.
func TestOneChargeByANewOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner, standby := g.owner("k"), g.standby("k")
		r, id := store.Request{Rule: twentyPerDay, Digest: digestOf("k"), Tokens: 1}, g.nextID(owner)
		for _, m := range []*member{owner, standby, owner} {
			m.RecordCharge(&r, id, r.Tokens, g.now())
			time.Sleep(500 * time.Millisecond)
		}
		if used := usedOf(owner, "k"); used != 1 {
			t.Errorf("%d tokens are charged, want 1", used)
		}
	})
}

// A report can't cause more than 4 bursts of consumption.
func TestDebtIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		owner, other := g.owner("k"), g.standby("k")
		other.RecordCharge(&store.Request{Rule: twentyPerDay, Digest: digestOf("k")}, transport.ID{}, 1000, g.now())
		g.take(owner, twentyPerDay, "k", 1)
		time.Sleep(300 * time.Millisecond)
		if used := usedOf(owner, "k"); used != 80 {
			t.Errorf("%d tokens are charged, want 4 bursts", used)
		}
	})
}

// What has come back to an idle bucket since the charge is not charged. The time of the report on
// the way, up to callTimeout, doesn't count.
func TestLateReportOfIdleKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		rule := ruleOf(limit.Spec{Kind: limit.TokenBucket, Count: 10, Per: int64(10 * time.Second), Burst: 10})
		owner, standby := g.owner("k"), g.standby("k")
		g.setCut(owner, standby, true)
		// One request, because several could be spread over two reports.
		standby.DecideByCopy(&store.Request{Rule: rule, Digest: digestOf("k"), Tokens: 10}, g.nextID(standby), g.now(), new(store.Verdict))
		time.Sleep(6 * time.Second)
		g.setCut(owner, standby, false)
		time.Sleep(500 * time.Millisecond)
		if left := g.left(rule, "k"); left < 4 || left > 7 {
			t.Errorf("%d tokens left, want 4 to 7", left)
		}
	})
}

// A replica records more charges than its calls can carry. Still every partition gets its turn.
func TestReportsCrowdNothingOut(t *testing.T) {
	for _, name := range []string{"a report", "a transfer"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, 2)
				g.setFaults(50*time.Millisecond, 0)
				busy, other := g.all[0], g.all[1]
				var flood []store.Digest // in the first partitions
				last := ""               // a key in the last ones
				for i := 0; len(flood) < 3000 || last == ""; i++ {
					key := fmt.Sprint(i)
					switch p := digestOf(key).Partition(); {
					case !other.Store.Owns(p):
					case p < ring.Partitions/4:
						flood = append(flood, digestOf(key))
					case p > ring.Partitions*7/8:
						last = key
					}
				}
				record := func(digests ...store.Digest) {
					for _, d := range digests {
						busy.RecordCharge(&store.Request{Rule: twentyPerDay, Digest: d}, transport.ID{}, 1, g.now())
					}
				}
				record(append(flood, digestOf(last))...)
				isDone := func() bool { return usedOf(other, last) == 1 }
				if name == "a transfer" {
					busy.leaving = true
					g.spread()
					isDone = func() bool { return other.Metrics().Owned == ring.Partitions }
				}
				for began := time.Now(); !isDone(); time.Sleep(100 * time.Millisecond) {
					if time.Since(began) > 5*time.Second {
						t.Fatalf("%s hasn't arrived after 5s", name)
					}
					record(flood...)
				}
			})
		})
	}
}

// After a join, the whole copies for the new standbys take a while. Meanwhile the old ones get the
// changes.
func TestStandbysStayUntilTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		for i := range 60_000 {
			key := fmt.Sprint(i)
			g.take(g.owner(key), twentyPerDay, key, 1)
		}
		g.settle()
		before := g.all[0].View()
		g.join("c")
		count := func() (without, misplaced int) { // among the partitions that don't move
			for i, id := range before.Assigned {
				m := g.find(id)
				switch standby := m.status(i).Standby; {
				case m.View().Assigned[i] != id:
				case standby == 0:
					without++
				case standby != m.View().Standby(i):
					misplaced++
				}
			}
			return without, misplaced
		}
		for range 50 {
			time.Sleep(partition.CopyInterval)
			if without, _ := count(); without > 0 {
				t.Fatalf("%d partitions have no standby", without)
			}
		}
		if _, misplaced := count(); misplaced > 0 {
			t.Errorf("%d partitions still have their old standby", misplaced)
		}
	})
}

// The link between the owner and its standby is cut. After a second the owner has another
// standby, and a crash loses nothing.
func TestOtherStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 4)
		g.take(g.all[0], twentyPerDay, "k", 5)
		owner, standby := g.owner("k"), g.standby("k")
		g.setCut(owner, standby, true)
		time.Sleep(2 * time.Second)
		g.take(owner, twentyPerDay, "k", 5)
		time.Sleep(time.Second)
		if next := g.standby("k"); next == standby || next == owner {
			t.Fatalf("the standby is %s, want neither the former standby nor the owner", next.name)
		}
		g.crash(owner)
		g.spread()
		g.settle()
		if left := g.left(twentyPerDay, "k"); left != 10 {
			t.Errorf("%d tokens left, want 10", left)
		}
	})
}

// Calls to the standby fail, but no request waits for the standby. The owner takes another standby
// until the calls succeed again.
func TestStandbyWithFailingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		owner, standby := g.owner("k"), g.standby("k")
		third := g.all[slices.IndexFunc(g.all, func(m *member) bool { return m != owner && m != standby })]
		g.block(owner, standby)
		g.take(owner, twentyPerDay, "k", 5)
		time.Sleep(callTimeout + time.Second)
		if used := usedOf(third, "k"); used != 5 {
			t.Errorf("%d tokens are charged at the third replica, want 5", used)
		}
		g.setCut(owner, standby, false)
		time.Sleep(time.Second)
		if used, old := usedOf(standby, "k"), usedOf(third, "k"); used != 5 || old != 0 {
			t.Errorf("%d tokens are charged at the standby and %d at the third replica, want 5 and 0", used, old)
		}
	})
}

// A scan of all partitions costs as much as hundreds of decisions. Each scan asks whether the
// members are silent.
func TestChargesShareALookAtAllPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner, standby := g.owner("k"), g.standby("k")
		g.setCut(owner, standby, true)
		before := g.scans.Load()
		for range 1000 {
			g.takeByCopy(standby, thousand, "k", 1)
			time.Sleep(100 * time.Microsecond)
		}
		if scans := g.scans.Load() - before; scans > 50 {
			t.Errorf("%d scans for 1000 decisions in 0.1 s, want at most 50", scans)
		}
	})
}

// The owner and its standby crash. The next owner has no copy, so the key gains by the refund of a
// lost charge, but no more than it has used.
func TestRefundsAfterTwoCrashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 4)
		g.take(g.all[0], twentyPerDay, "k", 5)
		owner, standby := g.owner("k"), g.standby("k")
		g.crash(owner)
		g.crash(standby)
		time.Sleep(time.Second)
		g.spread()
		g.settle()
		owner = g.owner("k")
		g.take(owner, twentyPerDay, "k", 3)
		r := store.Request{Rule: twentyPerDay, Digest: digestOf("k"), Op: store.Settle, Receipt: limit.Receipt{Tokens: 5, Age: time.Duration(g.now())}}
		g.ask(owner, &r, new(store.Verdict))
		g.take(owner, twentyPerDay, "k", 1)
		if used := usedOf(owner, "k"); used != 1 {
			t.Errorf("%d tokens are charged, want 1", used)
		}
	})
}

// The count rises with the view that lacks the standby, before the owner has looked for the next
// one.
func TestPartitionsWithoutStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		time.Sleep(time.Second)
		owner, standby := g.owner("k"), g.standby("k")
		if n := owner.Metrics().WithoutStandby; n != 0 {
			t.Errorf("%d partitions of a calm cluster have no standby", n)
		}
		g.crash(standby)
		owner.SetView(viewOf(g.living()...))
		if m := owner.Metrics(); m.WithoutStandby == 0 || m.WithoutStandby == m.Owned {
			t.Errorf("after the crash of one of two standbys, %d of %d partitions have none", m.WithoutStandby, m.Owned)
		}
		time.Sleep(5 * time.Second)
		if n := owner.Metrics().WithoutStandby; n != 0 {
			t.Errorf("after the takeover, %d partitions have no standby", n)
		}
	})
}

// The owner has no standby that answers. CopyLag shows since when.
func TestCopyLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		time.Sleep(time.Second)
		owner, standby := g.owner("k"), g.standby("k")
		check := func(want time.Duration) {
			t.Helper()
			if lag := owner.Metrics().CopyLag; lag < want || lag > want+partition.CopyInterval {
				t.Errorf("the lag is %v, want %v", lag, want)
			}
		}
		check(0)
		g.setCut(owner, standby, true)
		time.Sleep(30 * time.Millisecond)
		g.take(owner, twentyPerDay, "k", 1)
		for i := range 4 { // while calls last, while calls fail, and without any standby
			time.Sleep(time.Second)
			check(time.Duration(i+1) * time.Second)
		}
		g.setCut(owner, standby, false)
		time.Sleep(3 * time.Second)
		check(0)
	})
}

// Connections break while the partitions move. Still only the owner and the standby keep the
// buckets of a partition.
func TestOldCopiesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 4)
		g.setFaults(time.Millisecond, 0.3)
		for _, name := range []string{"e", "f"} {
			g.join(name)
			time.Sleep(time.Second)
		}
		g.settle()
		g.setFaults(time.Millisecond, 0)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		old := 0
		for i := range ring.Partitions {
			for _, m := range g.all {
				if m.status(i).HasBuckets && !m.Store.Owns(i) && m.Self != m.View().Standby(i) {
					old++
				}
			}
		}
		if old > 0 {
			t.Errorf("%d old copies remain, want 0", old)
		}
	})
}

// A leaving replica can't reach the assigned owner, although gossip says that it lives.
func TestLeaveWithBlockedMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 4)
		for i := range 50 {
			g.take(g.all[0], twentyPerDay, fmt.Sprint(i), 20)
		}
		blocked := g.all[3]
		for _, m := range g.all[:3] {
			g.setCut(m, blocked, true)
		}
		time.Sleep(time.Second)
		start := time.Now()
		g.leave(g.all[0])
		if took := time.Since(start); took > partition.SubstituteDelay+time.Second {
			t.Errorf("leaving took %v, want at most %v", took, partition.SubstituteDelay+time.Second)
		}
		for _, m := range g.all[1:3] {
			g.setCut(m, blocked, false)
		}
		g.settle()
		for i := range 50 {
			if left := g.left(twentyPerDay, fmt.Sprint(i)); left != 0 {
				t.Errorf("key %d has %d tokens left, want 0", i, left)
			}
		}
	})
}

// No replica can call a newcomer, but the newcomer can call them. The partitions of the newcomer
// stay where they are.
func TestUnreachableNewcomer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		m := g.start("c")
		for _, other := range g.all[:2] {
			g.block(other, m)
		}
		g.spread()
		for range 100 {
			for i := range 50 {
				var v store.Verdict
				r := store.Request{Rule: thousand, Digest: digestOf(fmt.Sprint(i)), Tokens: 1}
				if !g.all[0].Store.Decide(&r, g.now(), &v) && !g.all[1].Store.Decide(&r, g.now(), &v) {
					t.Fatalf("no replica owns the partition of key %d", i)
				}
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// A replica that leaves last, or with all others, waits for nobody.
func TestAllLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		for _, m := range g.all {
			m.leaving = true
		}
		g.spread()
		start := time.Now()
		for _, m := range g.all {
			if err := m.HandOver(context.Background()); err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("leaving took %v, want 0", took)
		}
	})
}

// A suspended replica asks who owns its partitions before it decides.
func TestSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		g.take(g.all[0], twentyPerDay, "k", 5)
		time.Sleep(200 * time.Millisecond)
		owner, next := g.owner("k"), g.standby("k")
		if owner.Suspended(g.now()) || !owner.Suspended(g.now().Add(1300*time.Millisecond)) {
			t.Errorf("Suspended(now), Suspended(now+1.3s) = %t, %t; want false, true",
				owner.Suspended(g.now()), owner.Suspended(g.now().Add(1300*time.Millisecond)))
		}
		next.SetView(viewOf(next)) // the others believe that the owner has crashed
		time.Sleep(time.Second)
		g.take(next, twentyPerDay, "k", 5)
		owner.resume()
		if owner.Store.Owns(digestOf("k").Partition()) {
			t.Error("the suspended replica still decides")
		}
		g.spread()
		g.settle()
		if left := g.left(twentyPerDay, "k"); left != 10 {
			t.Errorf("%d tokens left, want 10", left)
		}
	})
}

// All replicas wake up from a pause and leave. Each believes that the others stay, and keeps asking
// them for the owners. If a query started a pass, and so the next queries, they would make
// thousands of calls a second.
func TestUncertainReplicasDontWakeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, passes = 5, 5
		g := newGroup(t, size)
		for _, m := range g.all {
			m.leaving = true
			v := viewOf(g.all...)
			v.Leaving, m.leaving = true, false // the others don't learn of it
			m.resume()
			m.SetView(v)
		}
		for _, m := range g.all {
			time.Sleep(moveInterval / 7) // in step, each would be woken while its own calls are in flight
			m.movesDue.Send()
		}
		before := g.calls.Load()
		time.Sleep(passes * moveInterval)
		const most = 2 * passes * size * (size - 1) // twice as many as one from each to each in a pass
		if calls := g.calls.Load() - before; calls == 0 || calls > most {
			t.Errorf("%d calls in %v, want 1 to %d", calls, passes*moveInterval, most)
		}
	})
}

// Charges from before the first view are charged by the owner, once there is one.
func TestChargesBeforeTheFirstView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		g.take(g.all[0], twentyPerDay, "k", 5)
		m := g.start("c")
		if m.Owner(0) != 0 {
			t.Error("there is an owner before the first view")
		}
		for range 4 {
			m.RecordCharge(&store.Request{Rule: twentyPerDay, Digest: digestOf("k")}, g.nextID(m), 1, g.now())
		}
		g.spread()
		g.settle()
		time.Sleep(500 * time.Millisecond)
		if left := g.left(twentyPerDay, "k"); left != 11 {
			t.Errorf("%d tokens left, want 11", left)
		}
	})
}

// DecideByCopy and RecordCharge are called under a lock of transport.AnswerCache, which this
// package needs while it has its own lock. So they must not wait for that lock.
func TestNoDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		standby := g.standby("k")
		standby.mu.Lock()
		if allowed := g.takeByCopy(standby, twentyPerDay, "k", 3); allowed != 3 {
			t.Errorf("%d of 3 requests are allowed", allowed)
		}
		standby.RecordCharge(&store.Request{Rule: twentyPerDay, Digest: digestOf("k")}, transport.ID{}, 1, g.now())
		standby.mu.Unlock()
		time.Sleep(time.Second)
		if used := usedOf(g.owner("k"), "k"); used != 4 {
			t.Errorf("%d tokens are charged, want 4", used)
		}
	})
}

// The ledgers are bounded.
func TestNotesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := New(Config{Store: store.New(store.Config{MaxBytes: 1 << 20}), Answers: new(transport.AnswerCache), Now: func() clock.Instant { return 1 }})
		for i := range 2000 {
			o.RecordCharge(&store.Request{Rule: twentyPerDay, Digest: digestOf(fmt.Sprint(i))}, transport.ID{}, 1, 1)
		}
		if m := o.Metrics(); m.Unreported != 1024 || m.Forgiven != 976 {
			t.Errorf("Metrics() = %d unreported, %d forgiven; want 1024, 976", m.Unreported, m.Forgiven)
		}
	})
}

// A group at rest does nothing but watch the clock.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		time.Sleep(10 * time.Second)
		calls := g.calls.Load()
		time.Sleep(time.Hour)
		if n := g.calls.Load() - calls; n != 0 {
			t.Errorf("%d calls in an hour, want 0", n)
		}
	})
}

// A standalone replica owns all partitions, without goroutines.
func TestStandalone(t *testing.T) {
	o := New(Config{Self: 1, Store: store.New(store.Config{}), Answers: new(transport.AnswerCache), Now: func() clock.Instant { return 1 }})
	o.OwnAll()
	for i := range ring.Partitions {
		if !o.Store.Owns(i) || o.Owner(i) != 1 || o.Standby(i) != 0 {
			t.Fatalf("partition %d isn't owned", i)
		}
	}
	if o.Suspended(1 << 60) {
		t.Error("a standalone replica is suspended")
	}
	if p := o.Partitions()[0]; p != (Partition{State: "owned", Owner: 1, Assigned: 1}) {
		t.Errorf("Partitions()[0] = %+v, want owned by and assigned to replica 1", p)
	}
	if _, err := o.HandleCall(t.Context(), 2, 0, nil); err == nil {
		t.Error("an unknown call is answered")
	}
	if _, err := o.HandleCall(t.Context(), 2, CallKind, partition.NewBatch(7)); err == nil {
		t.Error("a call for another incarnation is answered")
	}
}
