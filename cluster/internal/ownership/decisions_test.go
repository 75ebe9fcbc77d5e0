package ownership

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/transport"
)

// An owner makes its last copy in the midst of requests, and none of its answers arrives. Whichever
// charges that copy has, each request counts once.
func TestCopyDuringRequestsNamesItsCharges(t *testing.T) {
	size.Long(t)
	for range 20 { // the scheduler decides where the copy falls
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t, 2)
			owner, requester := g.all[0], g.all[1]
			requests := map[string]*transport.Exchange{}
			for i := 0; len(requests) < 2000; i++ {
				if key := fmt.Sprint(i); g.owner(key) == owner {
					r := store.Request{Rule: twentyPerDay, Digest: digestOf(key), Tokens: 1}
					requests[key] = &transport.Exchange{Request: r, ID: g.nextID(requester)}
				}
			}
			time.Sleep(time.Second) // now the first change starts a copy at once

			for _, ex := range requests {
				owner.DecideForPeer(ex, g.now())
			}
			time.Sleep(partition.CopyInterval / 2)
			g.crash(owner)
			for _, ex := range requests {
				requester.RecordCharge(&ex.Request, ex.ID, 1, g.now())
			}
			g.spread()
			g.settle()

			for key := range requests {
				if used := usedOf(requester, key); used != 1 {
					t.Fatalf("key %s: %d tokens are charged, want 1", key, used)
				}
			}
		})
	}
}

// An owner crashes after a whole copy, and none of its answers has arrived. The next changes may be
// missing, as when a flood overflows the outbox.
func TestWholeCopyNamesItsCharges(t *testing.T) {
	rule := ruleOf(limit.Spec{Count: 10000, Per: int64(10000 * time.Hour), Burst: 10000})
	for name, untilCrash := range map[string]time.Duration{"alone": 0, "with the next changes": time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, 2)
				owner, requester := g.owner("key"), g.standby("key")
				r := store.Request{Rule: rule, Digest: digestOf("key"), Tokens: 1}
				var ids []transport.ID
				ask := func(requests int) {
					for range requests {
						id := g.nextID(requester)
						ids = append(ids, id)
						owner.DecideForPeer(&transport.Exchange{Request: r, ID: id}, g.now())
					}
				}
				ask(400)
				time.Sleep(time.Second)
				owner.copiesDue.Send()
				synctest.Wait() // the loop sleeps for CopyInterval

				ask(600) // a partition remembers just that many
				sendWholeCopy(t, owner.Ownership, r.Digest.Partition())
				time.Sleep(untilCrash)
				g.crash(owner)
				for _, id := range ids {
					requester.RecordCharge(&r, id, 1, g.now())
				}
				g.spread()
				g.settle()

				if used := 10000 - g.left(r.Rule, "key"); used != int64(len(ids)) {
					t.Errorf("%d tokens are charged, want %d", used, len(ids))
				}
			})
		})
	}
}

// sendWholeCopy lets a call to the standby of a partition fail, and sends the whole copy that
// follows.
func sendWholeCopy(t *testing.T, o *Ownership, i int) {
	o.mu.Lock()
	o.table.PutChanges(i, nil, o.Now())
	failed, _ := o.table.TakeCopies()
	o.table.CopyCallEnded(failed[0], true, o.Now())
	o.mu.Unlock()
	o.chooseStandby(i)
	o.mu.Lock()
	whole, _ := o.table.TakeCopies()
	o.mu.Unlock()
	o.sendCopyBatch(t.Context(), whole[0])
}
