package ownership

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
)

func TestHistoryForgetsTheOldestLives(t *testing.T) {
	const last = 3 * maxLives
	var h history
	for life := handoff.Incarnation(1); life <= last; life++ {
		p := partition{position: position{life: life, seq: 5}}
		p.learn(h)
		h = p.history()
	}
	for q, want := range map[position]bool{
		{life: last - 1, seq: 4}:            true,
		{life: last - 1, seq: 6}:            false,
		{life: last - maxLives, seq: 5}:     true,
		{life: last - maxLives - 1, seq: 5}: false,
	} {
		if h.contains(q) != want {
			t.Errorf("%v contains %v: %t", h, q, !want)
		}
	}
}
