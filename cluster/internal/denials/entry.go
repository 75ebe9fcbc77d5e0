package denials

import (
	"cmp"
	"slices"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// maxEarlier is enough for a block, a penalty, and the lowest and the highest denied cost.
const maxEarlier = 4

// entry has what is known about one key.
type entry struct {
	digest store.Digest
	heard  clock.Instant // the time of the last denial
	last   denial        // or zero, if it has ended
	// earlier tell more than the last one about some requests, as a used-up quota does beside a short block. They
	// are sorted by leastCost.
	earlier []denial
}

// all yields the denials, the last one first.
func (e *entry) all(yield func(denial) bool) {
	if e.last.rule == nil || yield(e.last) {
		slices.Values(e.earlier)(yield)
	}
}

// add makes a denial the last one.
func (e *entry) add(last denial) {
	e.remove(func(d denial) bool { return d.left(last.asked) == 0 || d.isTooCostly() || last.covers(d) })
	if e.last.rule != nil {
		e.keep(e.last)
	}
	e.last, e.heard = last, last.answered
}

// keep adds a denial to the earlier ones.
func (e *entry) keep(d denial) {
	tellsAsMuch := func(other denial) bool {
		knowsLowerCosts := d.leastCost() <= 1 || other.verdict.Remaining <= d.verdict.Remaining
		return other.covers(d) && knowsLowerCosts
	}
	if slices.ContainsFunc(e.earlier, tellsAsMuch) {
		return
	}
	var room [maxEarlier + 1]denial
	kept := append(append(room[:0], slices.DeleteFunc(e.earlier, d.covers)...), d)
	slices.SortFunc(kept, func(a, b denial) int { return cmp.Compare(a.leastCost(), b.leastCost()) })
	if len(kept) > maxEarlier {
		i := leastNeeded(kept)
		kept = slices.Delete(kept, i, i+1)
	}
	e.earlier = append(e.earlier[:0], kept...)
}

// leastNeeded returns the place of a denial in the middle. The lowest cost of each rule and priority tells about the
// most requests, and the highest cost about the longest time.
func leastNeeded(sorted []denial) int {
	secondHighest := len(sorted) - 2
	for i := secondHighest; i > 0; i-- {
		isLowerCost := func(d denial) bool { return d.leastCost() > 0 && d.rule.Encoded == sorted[i].rule.Encoded }
		if slices.ContainsFunc(sorted[:i], isLowerCost) {
			return i
		}
	}
	return secondHighest
}

func (e *entry) remove(hasEnded func(denial) bool) {
	e.earlier = slices.DeleteFunc(e.earlier, hasEnded)
	if e.last.rule != nil && hasEnded(e.last) {
		e.last = denial{}
	}
}

func (e *entry) isEmpty() bool { return e.last.rule == nil && len(e.earlier) == 0 }
