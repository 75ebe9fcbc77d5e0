package ownership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

func TestHistoryForgetsTheOldestLives(t *testing.T) {
	const last = 3 * maxLives
	var h history
	life := func(owner replica.Incarnation) handoff.Version {
		return handoff.Version{Counter: 1, Incarnation: owner}
	}
	for owner := replica.Incarnation(1); owner <= last; owner++ {
		p := lineage{position: position{life: life(owner), seq: 5}}
		p.learn(h)
		h = p.history()
	}
	for q, want := range map[position]bool{
		{life: life(last - 1), seq: 4}:            true,
		{life: life(last - 1), seq: 6}:            false,
		{life: life(last - maxLives), seq: 5}:     true,
		{life: life(last - maxLives - 1), seq: 5}: false,
	} {
		if h.contains(q) != want {
			t.Errorf("%v contains %v: %t", h, q, !want)
		}
	}
}

// A standby is cut off, claims the partition with a later version, and saves. The owner goes on. After a
// restart of all replicas, the standby's old snapshot must not hide the owner's snapshot.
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
				if err := next.Restore(m.name, m.AppendSnapshot(nil, digestOf("k").Partition()%Groups), 0); err != nil {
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
