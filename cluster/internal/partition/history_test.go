package partition

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

func TestHistoryForgetsTheOldestTerms(t *testing.T) {
	const last = 3 * maxPastTerms
	var h history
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
