package partition

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/store"
)

func TestHistoryForgetsTheOldestTerms(t *testing.T) {
	const last = 3 * maxPastTerms
	var h versionVector
	term := func(owner replica.Incarnation) handoff.Version {
		return handoff.Version{Counter: 1, Incarnation: owner}
	}
	for owner := replica.Incarnation(1); owner <= last; owner++ {
		p := ancestry{position: position{term: term(owner), seq: 5}}
		p.mergeHistory(h)
		h = p.history()
	}
	for q, want := range map[position]bool{
		{term: term(last - 1), seq: 4}:                true,
		{term: term(last - 1), seq: 6}:                false,
		{term: term(last - maxPastTerms), seq: 5}:     true,
		{term: term(last - maxPastTerms - 1), seq: 5}: false,
	} {
		if h.contains(q) != want {
			t.Errorf("%v.contains(%v) = %t, want %t", h, q, !want, want)
		}
	}
}

// The outdated side of a merge must not undo the other side's resets and refunds.
func TestOutdatedSide(t *testing.T) {
	at := func(term, seq uint64) position { return position{term: handoff.Version{Counter: term}, seq: seq} }
	for name, tt := range map[string]struct {
		ours, theirs versionVector // the position, and then the past
		want         store.OutdatedSide
	}{
		"nothing in common":           {versionVector{at(3, 1), at(1, 5)}, versionVector{at(4, 1), at(2, 5)}, store.NoneOutdated},
		"they have more of our past":  {versionVector{at(3, 1), at(1, 5)}, versionVector{at(4, 1), at(1, 9)}, store.OursOutdated},
		"we have more of their past":  {versionVector{at(3, 1), at(1, 9)}, versionVector{at(4, 1), at(1, 5)}, store.TheirsOutdated},
		"they branched from our term": {versionVector{at(3, 7), at(1, 5)}, versionVector{at(4, 1), at(3, 2), at(1, 5)}, store.TheirsOutdated},
	} {
		p, s := new(partition), new(sibling)
		p.position, p.past, s.position, s.past = tt.ours[0], tt.ours[1:], tt.theirs[0], tt.theirs[1:]
		if got := p.outdatedSide(s); got != tt.want {
			t.Errorf("%s: outdatedSide() = %v, want %v", name, got, tt.want)
		}
	}
}
