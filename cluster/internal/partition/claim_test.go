package partition

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/internal/pb"
)

// A newcomer takes a slow owner for silent, and gets its answer to one claim during the next.
func TestLateAnswerMakesNoSecondOwner(t *testing.T) {
	for _, kind := range []handoff.Kind{handoff.Consent, handoff.OwnedHere, handoff.SendingHere, handoff.Outbid, handoff.OtherView} {
		n := newNetwork()
		n.play("setup a b", "start c", "cut a from c", "view c a b", "run 2s")
		owner, newcomer := n.find("a").table, n.find("c").table
		earlierClaim := handoff.Version{Incarnation: newcomer.Self}
		late := Message{Message: handoff.Message{Kind: kind, From: owner.Self, To: newcomer.Self, Version: earlierClaim}}
		if _, _, err := newcomer.Receive(nil, &late, n.now); err != nil {
			t.Fatal(err)
		}
		n.play("run 2s")
		if len(n.owners()) != 1 {
			t.Errorf("after a late %v there are %d owners, want 1", pb.PartitionMessage_Kind(kind), len(n.owners()))
		}
	}
}
