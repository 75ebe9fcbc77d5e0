package ownership

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
)

const manyKeys = 40

// exhaust uses up many keys, and waits for their copies.
func (g *group) exhaust() {
	for i := range manyKeys {
		g.take(g.all[0], twentyPerDay, fmt.Sprint(i), 20)
	}
	time.Sleep(3 * partition.CopyInterval)
}

func (g *group) checkExhausted() {
	g.t.Helper()
	g.settle()
	time.Sleep(time.Second)
	for i := range manyKeys {
		if left := g.left(twentyPerDay, fmt.Sprint(i)); left != 0 {
			g.t.Errorf("key %d has %d tokens left, want 0", i, left)
		}
	}
}

// A starved newcomer takes the others for dead, and claims everything with a later version and
// blank buckets. The true owners have been paused, so they are no longer owners that could merge.
func TestBlankBucketsOverwriteNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		g.exhaust()
		starved := g.start("c")
		for range 8 { // each claim raises the version
			starved.resume()
			starved.SetView(viewOf(starved))
			time.Sleep(2 * moveInterval)
		}
		g.spread()
		g.all[0].resume()
		g.all[1].resume()
		g.checkExhausted()
	})
}

// A copy has only the penalty of a key. The standby must not charge its ledger entry to the limit
// again.
func TestNotesAreChargedOnlyToOverwrittenBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner, standby := g.owner("k"), g.standby("k")
		other, err := limit.NewRule([]limit.Part{{ID: 7, Spec: twentyPerDay.Parts[0].Spec}}, 0)
		if err != nil {
			t.Fatal(err)
		}
		g.block(standby, owner) // reports don't arrive, but copies do
		g.takeByCopy(standby, twentyPerDay, "k", 3)
		owner.Store.Decide(&store.Request{Rule: other, Digest: digestOf("k"), Tokens: 1}, g.now(), new(store.Verdict))
		time.Sleep(3 * partition.CopyInterval)
		if used := usedOf(standby, "k"); used != 3 {
			t.Errorf("%d tokens are charged in the copy, want 3", used)
		}
	})
}

// The pause may begin at any moment between two pulses.
func TestOnlyAPauseAboveASecondSuspends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1)
		for range 10 {
			time.Sleep(watchdogInterval / 7)
			if g.all[0].Suspended(g.now().Add(time.Second)) {
				t.Error("a pause of a second suspends the partitions")
			}
		}
	})
}

// The standby takes its owner for dead for a moment, and ignores a copy. The owner's view stays the
// same, and no later change reveals the gap.
func TestIgnoredCopyIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		owner, standby := g.owner("k"), g.standby("k")
		standby.SetView(viewOf(slices.DeleteFunc(g.living(), func(m *member) bool { return m == owner })...))
		g.take(owner, twentyPerDay, "k", 15)
		time.Sleep(3 * partition.CopyInterval)
		g.spread()
		time.Sleep(3 * time.Second)
		g.crash(owner)
		g.spread()
		g.settle()
		if left := g.left(twentyPerDay, "k"); left != 5 {
			t.Errorf("%d tokens are left, want 5", left)
		}
	})
}

// A standby that was cut off during a takeover has a sibling with its own charges, and a report
// about the same charges.
func TestSiblingAndReportChargeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		owner, standby, third, newcomer := g.all[0], g.all[1], g.all[2], g.start("d")
		before, during, after := viewOf(owner, standby, third), viewOf(third, newcomer), viewOf(standby, third, newcomer)
		key := "k"
		for {
			p := digestOf(key).Partition()
			staysWithNewcomer := during.Assigned[p] == newcomer.Self && after.Assigned[p] == newcomer.Self
			if before.Assigned[p] == owner.Self && before.Standby(p) == standby.Self && staysWithNewcomer {
				break
			}
			key += "k"
		}
		g.take(owner, twentyPerDay, key, 5)
		time.Sleep(time.Second)
		g.crash(owner)
		g.setCut(standby, third, true)
		g.setCut(standby, newcomer, true)
		third.SetView(during)
		newcomer.SetView(during)
		g.takeByCopy(standby, twentyPerDay, key, 1)
		time.Sleep(2 * moveInterval) // the first report is written
		g.takeByCopy(standby, twentyPerDay, key, 6)
		time.Sleep(time.Second)
		g.setCut(standby, third, false)
		g.setCut(standby, newcomer, false)
		g.spread()
		time.Sleep(5 * time.Second)
		if used := usedOf(g.owner(key), key); used != 12 {
			t.Errorf("%d tokens are charged, want 12", used)
		}
	})
}

// The only survivor joined long after the first start, and has never heard of most partitions.
func TestLateJoinerCountsLosses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3)
		time.Sleep(time.Second) // until all have heard of every owner
		late := g.join("d")
		g.settle()
		time.Sleep(time.Second)
		want := int64(0)
		for _, p := range late.Partitions() {
			if p.State == "none" {
				want++
			}
		}
		if lost := late.Metrics().Lost + g.all[0].Metrics().Lost; lost != 0 {
			t.Errorf("%d partitions are counted as lost at the first start", lost)
		}
		for _, m := range g.all[:3] {
			g.crash(m)
		}
		g.spread()
		g.settle()
		if lost := late.Metrics().Lost; lost != want || want == 0 {
			t.Errorf("%d partitions are counted as lost, want %d", lost, want)
		}
	})
}

// If the clock went backwards since a snapshot, no token comes back, and none is added to the
// usage.
func TestSnapshotFromTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, after := newGroup(t, 1), newGroup(t, 1)
		before.take(before.owner("k"), twentyPerDay, "k", 12)
		for snapshot := range before.owner("k").CopyAll(1000) {
			if err := after.owner("k").Restore("a snapshot", snapshot, nil, -6*time.Hour); err != nil {
				t.Fatal(err)
			}
		}
		if used := usedOf(after.owner("k"), "k"); used != 12 {
			t.Errorf("%d tokens are charged, want 12", used)
		}
	})
}

// A standby is cut off, claims the partition with a later version, and saves. The owner goes on.
// After a restart of all replicas, the standby's old snapshot must not hide the owner's snapshot.
func TestSnapshotsFromBothSidesOfASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner, standby := g.owner("k"), g.standby("k")
		g.take(owner, twentyPerDay, "k", 5)
		time.Sleep(time.Second)
		g.setCut(owner, standby, true)
		owner.SetView(viewOf(owner))
		standby.SetView(viewOf(standby))
		time.Sleep(time.Second)
		g.take(owner, twentyPerDay, "k", 10)
		for _, order := range [][]*member{{owner, standby}, {standby, owner}} {
			next := g.start("c")
			for _, m := range order {
				if err := next.Restore(m.name, m.snapshot(), nil, 0); err != nil {
					t.Fatal(err)
				}
			}
			next.OwnAll()
			if used := usedOf(next, "k"); used != 15 {
				t.Errorf("with the snapshot of %s first: %d tokens are charged, want 15", order[0].name, used)
			}
		}
	})
}

func (m *member) snapshot() (whole []byte) {
	for part := range m.CopyAll(1000) {
		whole = append(whole, part...)
	}
	return whole
}

func TestRestoredSiblingKeepsItsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, after := newGroup(t, 1), newGroup(t, 1)
		before.take(before.owner("k"), twentyPerDay, "k", 12)
		var saved pb.SavedPartitions
		pb.ReadList(before.owner("k").snapshot(), &saved)
		for _, p := range saved.Partitions {
			p.Age = int64(6 * time.Hour)
		}
		if err := after.owner("k").Restore("a snapshot", pb.Append(nil, &saved), nil, 0); err != nil {
			t.Fatal(err)
		}
		if used := usedOf(after.owner("k"), "k"); used != 7 {
			t.Errorf("%d tokens are charged, want 7", used)
		}
	})
}
