package partition

import (
	"fmt"
	"slices"
)

// checkInvariants returns an error if an invariant is broken. The invariants hold after every state
// transition.
func (p *partition) checkInvariants() error {
	isOwner, route := p.isOwner(), &p.routes[p.number]
	for _, invariant := range []struct {
		text  string
		holds bool
	}{
		{"requests find an owner only in the role Owner", route.isOwned.Load() == isOwner},
		{"requests use only a current copy", route.hasCopy.Load() == p.canDecideByCopy()},
		{"a current copy comes from an owner", p.freshness != current || !p.isBlank()},
		{"a former owner doesn't decide by its buckets", p.freshness != current || !isOwner && !p.isSending()},
		{"an owner has a position, and all its buckets", !isOwner || !p.isBlank() && !p.incomplete},
		{"an owner has charged its own ledger entries", !isOwner || p.ledger.IsEmpty()},
		{"an owner has merged its siblings", !isOwner || len(p.siblings) == 0},
		{"an owner has no retired copy", !isOwner || p.retired == nil},
		{"an owner waits for no confirmation", !isOwner || p.retention == released},
		{"only an owner has a standby", isOwner || p.standby == standby{}},
		{"only an owner has a merge target", isOwner || p.refusals.mergeTarget == 0},
		{"a merge target is a member", p.refusals.mergeTarget == 0 || slices.Contains(p.view.Members, p.refusals.mergeTarget)},
		{"a merge target hasn't refused", !p.refusals.hasRefused(p.refusals.mergeTarget, p.now)},
		{"a replica isn't its own standby or merge target", p.standby.replica != p.Self && p.refusals.mergeTarget != p.Self},
		{"a standby with a whole copy has a name", !isOwner || p.standby.missingSince != 0 || p.standby.replica != 0},
		{"consents belong to a running claim", p.handoff.Claiming() || len(p.consents) == 0},
		{"an owner knows no other owner", !isOwner || p.vouchedOwner.replica == 0},
		{"no copy is later than the latest known owner", !p.position.version.After(p.handoff.Version())},
	} {
		if !invariant.holds {
			return fmt.Errorf("partition %d in the role %v: not true: %s", p.number, p.role(), invariant.text)
		}
	}
	return nil
}
