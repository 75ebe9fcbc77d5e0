package ownership

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// An owner makes its last copy in the midst of requests, and none of its answers arrives. Whichever charges that
// copy has, each request counts once.
func TestCopyDuringRequestsNamesItsCharges(t *testing.T) {
	for range 20 { // the scheduler decides where the copy falls
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, 2)
			owner, asker := g.all[0], g.all[1]
			requests := map[string]*transport.Exchange{}
			for i := 0; len(requests) < 2000; i++ {
				if key := fmt.Sprint(i); g.owner(key) == owner {
					r := store.Request{Rule: twentyPerDay, Digest: digestOf(key), Tokens: 1}
					requests[key] = &transport.Exchange{Request: r, ID: g.nextID(asker)}
				}
			}
			time.Sleep(time.Second) // now the first change starts a copy at once

			for _, c := range requests {
				owner.DecideForPeer(c, g.now())
			}
			time.Sleep(partition.CopyInterval / 2)
			g.crash(owner)
			for _, c := range requests {
				asker.Note(&c.Request, c.ID, 1, g.now())
			}
			g.spread()
			g.settle()

			for key := range requests {
				if used := usedOf(asker, key); used != 1 {
					t.Fatalf("key %s: %d tokens are charged, want 1", key, used)
				}
			}
		})
	}
}

// A whole copy is the last thing that a standby gets, as when a flood of changes overflows the outbox behind it.
func TestWholeCopyNamesItsCharges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 2)
		owner, asker := g.all[0], g.all[1]
		if g.owner("key") != owner {
			owner, asker = asker, owner
		}
		c := &transport.Exchange{Request: store.Request{Rule: twentyPerDay, Digest: digestOf("key"), Tokens: 1}, ID: g.nextID(asker)}
		i := c.Request.Digest.Partition()
		time.Sleep(time.Second)
		owner.copies.Send()
		synctest.Wait() // the loop sleeps for CopyInterval, and the test does its work

		owner.DecideForPeer(c, g.now())
		owner.mu.Lock()
		owner.table.PutChanges(i, nil, g.now())
		failed, _ := owner.table.TakeCopies()
		owner.table.CopiesEnded(failed[0], true, g.now()) // so the standby needs a whole copy
		owner.mu.Unlock()
		owner.chooseStandby(i)
		owner.mu.Lock()
		whole, _ := owner.table.TakeCopies()
		owner.mu.Unlock()
		owner.copy(t.Context(), whole[0])
		g.crash(owner)
		asker.Note(&c.Request, c.ID, 1, g.now())
		g.spread()
		g.settle()

		if used := usedOf(asker, "key"); used != 1 {
			t.Errorf("%d tokens are charged, want 1", used)
		}
	})
}
