package membership

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

// aliasHost also reaches each host 10.0.0.x as 10.9.9.x, as with NAT or a second family of
// addresses.
type aliasHost struct {
	*simnet.Host
	calls *atomic.Int64 // to an alias
}

func (h aliasHost) Dial(ctx context.Context, address string) (net.Conn, error) {
	if rest, ok := strings.CutPrefix(address, "10.9.9."); ok {
		h.calls.Add(1)
		address = "10.0.0." + rest
	}
	return h.Host.Dial(ctx, address)
}

// Seeds that no member advertises get few calls while all seeds answer. A split still heals soon.
func TestSeedsAreAliases(t *testing.T) {
	simulate(t, func(t *testing.T, net *simnet.Net) {
		net.SetLatency(time.Millisecond)
		var calls atomic.Int64
		var all []*Membership
		for i := range 2 {
			ip := fmt.Sprint("10.0.0.", i+1)
			c := at(net, ip, "")
			c.Seeds, c.Network = []string{"10.9.9.1:7946", "10.9.9.2:7946"}, aliasHost{net.Host(ip), &calls}
			all = append(all, start(t, c))
		}
		time.Sleep(time.Minute)
		calls.Store(0)
		time.Sleep(time.Minute)
		if most := int64(2 * 2 * 3); calls.Load() > most || !agree(all, 2) { // replicas, seeds, searches
			t.Errorf("%d calls in a minute, want at most %d; members: %s", calls.Load(), most, all[0].Roster().names())
		}
		if rejected := all[0].PortCounts().Rejected; rejected != 0 {
			t.Errorf("PortCounts().Rejected = %d, want 0", rejected)
		}
		net.Cut(net.Host("10.0.0.1"), net.Host("10.0.0.2"))
		time.Sleep(time.Minute)
		net.HealAll()
		within(t, 2*searchInterval, "the split heals", func() bool { return agree(all, 2) })
	})
}
