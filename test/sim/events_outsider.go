package sim

import (
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// An outsider is a replica that should belong to the cluster, but has a wrong configuration.

// outsiderPeriod is longer than a replica looks for its cluster.
const outsiderPeriod = 6 * time.Second

func drawOutsider(d *drawing) (Event, bool) { return Event{Nodes: d.unused(1)}, true }

func withWrongSeed(c *cluster.Config) { c.Seeds, c.Discover = []string{"10.0.9.9" + GossipPort}, nil }

func withWrongSecret(c *cluster.Config) { c.Secret = []byte(retiredSecret) }

// visitAsOutsider starts an outsider, which gets no requests. It must log a warning, and must
// not disturb the cluster.
func visitAsOutsider(mistake Option) func(*round, Event) {
	return func(r *round, e Event) {
		p := &process{number: e.Nodes[0], mount: newPrivateMount()}
		r.record(e, promise.Healthy)
		outsider := r.sim.StartOn(r.newHost(p.number), func(c *cluster.Config) { r.configure(c, p) }, mistake)
		time.Sleep(outsiderPeriod)
		if !outsider.Log.Has("level=WARN") && r.hasFault((*fault).isNetwork) {
			time.Sleep(outsiderPeriod) // each search waits for the seeds that are silent
		}
		if !outsider.Log.Has("level=WARN") {
			r.violate(Silent, "a replica with a %s has logged no warning", e.Kind)
		}
		_ = outsider.Close() // it has nothing to lose
	}
}
