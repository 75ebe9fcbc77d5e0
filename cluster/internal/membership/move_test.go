package membership

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/simnet"
)

// A host gets another address. The replica notices the change at once, or after gossip has given
// the replica up.
func TestAnotherAddressReachesAllViews(t *testing.T) {
	size.Long(t)
	for _, name := range []string{"c", ""} {
		for _, loss := range []float64{0, 1} {
			for _, ms := range []time.Duration{0, 3500} {
				t.Run(fmt.Sprintf("name %q, loss %v, after %d ms", name, loss, ms), func(t *testing.T) {
					simulate(t, func(t *testing.T, net *simnet.Net) { testMove(t, net, name, loss, ms*time.Millisecond) })
				})
			}
		}
	}
}

// testMove moves the third of three hosts. Datagrams are lost until a second after the replica has
// noticed.
func testMove(t *testing.T, net *simnet.Net, name string, loss float64, unnoticed time.Duration) {
	searches := make(chan struct{})
	c := at(net, "10.0.0.3", name)
	c.Discover = func(context.Context) ([]string, error) {
		select {
		case searches <- struct{}{}:
			net.SetLoss(loss)
			net.Host("10.0.0.3").Move("10.0.0.4")
			time.Sleep(unnoticed)
		default:
		}
		return nil, nil
	}
	all := append(startAll(t, net, 2), start(t, c))
	time.Sleep(time.Second)
	<-searches
	time.Sleep(unnoticed + time.Second)
	net.SetLoss(0)
	time.Sleep(15 * time.Second)
	for _, m := range all {
		if moved := m.Roster().byID[all[2].Self().ID]; !agree(all, 3) || moved.Address != "10.0.0.4:7946" || moved.Name != all[2].Self().Name {
			t.Errorf("%s sees %s, want 3 members with the moved one at 10.0.0.4:7946", m.Self().Name, m.Roster().names())
		}
	}
}

// After a panic in the background, Close may overtake a replica that is leaving.
func TestLeaveAfterClose(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		m := startAll(t, net, 2)[1]
		m.Close()
		m.Announce()
		m.Leave()
	})
}
