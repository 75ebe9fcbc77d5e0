package partition

import (
	"maps"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file computes the lineage of merged buckets from the lineages of the two sides. Read lineage.go first.
//
// The merged buckets still need a lineage, because another merge may follow. The cluster may have split
// into three sides. Or only a snapshot of the other side was merged, and its owner arrives later.

// nextLineage returns the lineage of the merged buckets. sum may be nil.
func (m merger) nextLineage(sum *talliedTrunk) *talliedLineage {
	next := new(talliedLineage)
	next.forgotten, next.horizon = m.ours.forgotten.withAll(m.theirs.forgotten), max(m.ours.horizon, m.theirs.purestTrunk().horizon)
	if m.bringsSnapshots() {
		next.horizon = max(next.horizon, m.theirs.horizon)
	}
	next.branch, next.tallies.Branch = m.nextBranch()
	switch t := m.nextTrunk(sum); {
	case t == nil:
	case sum != nil && t.history.contains(slices.Concat(m.ours.history, m.theirs.history)...):
		next.horizon = t.horizon // the sum covers all charges of both sides, so the buckets can be a trunk again
	case len(t.history) <= 2*maxTerms:
		next.trunk, next.tallies.Trunk = &t.trunk, t.usage.Buckets
	}
	if next.branch != nil || next.trunk != nil {
		next.tallies.Base, next.tallies.Made = m.Store.Copy(m.number, m.now), m.now
	}
	return next
}

// bringsSnapshots reports whether the merge may bring in charges from a snapshot or a retired copy, which
// have no lineage. That is the case if their side is such a copy, or has merged such a copy that our side lacks.
func (m merger) bringsSnapshots() bool {
	if !m.theirs.hasLineage {
		return true
	}
	past := m.theirs.history[1:]
	return m.theirs.trunk != nil && !m.ours.history.contains(past...)
}

// nextTrunk returns the usage to set aside as the trunk of a later merge, or nil if the merged buckets
// themselves can be that trunk.
func (m merger) nextTrunk(sum *talliedTrunk) *talliedTrunk {
	isNew := func(q position) bool { return !m.ours.history.hasTerm(q.term) }
	switch {
	case sum != nil && (m.ours.trunk != nil || m.theirs.trunk != nil):
		return sum
	case sum != nil:
		return nil
	case m.ours.trunk != nil:
		return &talliedTrunk{m.ours.purestTrunk(), m.upToDate(m.ours, m.ours.tallies.Trunk)}
	case m.bringsSnapshots(), slices.ContainsFunc(m.theirs.history, isNew):
		return &talliedTrunk{trunk{m.ours.history, m.ours.horizon, m.now}, m.ours.buckets}
	}
	return nil
}

// nextBranch returns the branch of the merged buckets and its charges, or nil if no branch remains. Our branch
// is kept, so that its charges can still be added to a third side of the split. If their side has a
// branch with other charges, the two branches are joined.
func (m merger) nextBranch() (_ *branch, charges []byte) {
	if !m.ours.hasBranchUnknownTo(m.theirs, m.now) {
		return nil, nil
	}
	next, usage := *m.ours.branch, m.upToDate(m.ours, m.ours.tallies.Branch)
	next.lastReports = maps.Clone(m.ours.lastReports)
	for reporter, last := range m.theirs.lastReports {
		next.lastReports.Raise(reporter, last)
	}
	m.ours.keepReportsIn(&next)
	if m.canJoinBranches() {
		other := m.theirs.branch
		next.terms, next.began = slices.Concat(next.terms, other.terms), min(next.began, other.began)
		next.past = next.past.withAll(other.past)
		m.theirs.keepReportsIn(&next)
		usage = m.plus(usage, m.upToDate(m.theirs, m.theirs.tallies.Branch))
	}
	return &next, usage.Buckets
}

// hasBranchUnknownTo reports whether s has a branch with a term of which the other side has no charges at
// all. Only such a branch is worth keeping after their merge. For example, A's branch began with a claim an
// hour before the split. B's side started from a copy of that term, so it has some of the branch's charges
// already, as any third side would. That branch can't be added to any of them, and the result is false.
func (s *side) hasBranchUnknownTo(other *side, now clock.Instant) bool {
	if s.branch == nil || now.Sub(s.branch.began) > store.TalliesTTL {
		return false
	}
	if !other.hasLineage {
		return true
	}
	// One unknown term is enough. Suppose that we have merged the copy of B's standby, and joined B's
	// branch to ours. Now we merge a slightly later copy from B itself. That copy has B's term but not
	// ours, and the joined branch is still needed for a third side.
	t := other.purestTrunk()
	isUnknown := func(term handoff.Version) bool { return !t.history.hasTerm(term) }
	return t.horizon <= s.branch.began && slices.ContainsFunc(s.branch.terms, isUnknown)
}

// canJoinBranches reports whether the branches of the two sides certainly share no charge, so that their
// charges can be added up into one branch.
func (m merger) canJoinBranches() bool {
	if !m.theirs.hasBranchUnknownTo(m.ours, m.now) || m.theirs.mayShareReport(m.ours) {
		return false
	}
	ours, theirs := m.ours.branch, m.theirs.branch
	isOurs := func(term handoff.Version) bool { return slices.Contains(ours.terms, term) }
	return !slices.ContainsFunc(theirs.terms, isOurs) && len(ours.terms)+len(theirs.terms) <= maxTerms
}

// keepReportsIn lowers next.lastReports, so that the branch next covers all reports that the branch of s
// has charged. If the branch of s has charged a reporter's reports 8 and 9, next.lastReports is at most 7
// for that reporter. Otherwise mayShareReport would overlook those reports in a later merge, and a sum
// could count them twice.
func (s *side) keepReportsIn(next *branch) {
	hasCharged := func(reporter replica.Incarnation) bool {
		return s.lastReports[reporter] > s.branch.lastReports[reporter]
	}
	for reporter := range s.lastReports {
		if hasCharged(reporter) {
			next.lastReports[reporter] = min(next.lastReports[reporter], s.branch.lastReports[reporter])
		}
	}
}
