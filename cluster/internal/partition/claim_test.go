package partition

import (
	"strings"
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

// One side of a split has so many takeovers that its history drops the term of the other side. It
// still has the 5 tokens from before the split, which the merge must not add again.
func TestManyTakeoversInventNoCharge(t *testing.T) {
	n := newNetwork()
	n.play("setup a b", "take a 5", "run", "cut a from b", "view a", "view b", "run", "take a 1", "take b 3", "run")
	owner := "b"
	for _, next := range strings.Fields("c d e f g h i j k l m n")[:maxPastTerms] {
		n.play("start "+next, "cut a from "+next, "view "+owner+" "+next, "run", "crash "+owner, "view "+next, "run")
		owner = next
	}
	n.play("heal", "view a "+owner, "run")
	if used := n.find("a").used; len(n.owners()) != 1 || used != 8 {
		t.Errorf("%d owners, and %d of 9 tokens are counted; want 1 owner and the larger count, 8", len(n.owners()), used)
	}
}

// If no member stays, a leaver must remain the standby, because a newcomer may find only its copy.
func TestLeaverStaysStandbyIfAllLeave(t *testing.T) {
	n := newNetwork()
	n.play("setup a b", "take a 5", "run", "leave a", "leave b", "view a b", "take a 3", "run")
	n.play("crash a", "start c", "view c b", "run")
	if c := n.find("c"); !c.isOwner || c.used != 8 {
		t.Errorf("the newcomer has isOwner = %t and %d tokens, want true and 8", c.isOwner, c.used)
	}
}
