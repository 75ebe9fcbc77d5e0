package membership

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

// After a crash loop, gossip takes many former incarnations for alive. A ping for each would take hundreds of goroutines.
func TestRollHasNoReplacedIncarnation(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		m := startAll(t, net, 2)[0]
		for i := range 3 {
			start(t, at(net, fmt.Sprint("10.0.1.", i+1), "b"))
			time.Sleep(time.Second)
		}
		if known, roll := m.known.holders(m.Self().ID), m.roll(m.Roster()); len(known) != 4 || len(roll) != 1 {
			t.Errorf("gossip knows %d other holders, and the roll has %d", len(known), len(roll))
		}
	})
}
