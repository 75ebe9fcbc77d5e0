package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// zoneWarningDelay is how long zones may be unequal without a warning, as during a deploy.
const zoneWarningDelay = time.Minute

// watchZones warns if one zone has more than twice as many replicas as all others together. Those
// others then keep the copies of the whole zone, and need at least twice the usual memory.
func (n *Node) watchZones() {
	for idle.Wait(n.ctx, n.placementChanged) {
		if !idle.Sleep(n.ctx, zoneWarningDelay) {
			return
		}
		if len(n.placementChanged) > 0 { // the members have changed again
			continue
		}
		sizes, total := map[string]int{}, 0
		for _, m := range n.members.Roster().Members {
			if m.AcceptsPartitions() {
				sizes[m.Zone]++
				total++
			}
		}
		delete(sizes, "") // a replica without a Zone counts as its own zone
		for _, zone := range slices.Sorted(maps.Keys(sizes)) {
			others := total - sizes[zone]
			if others > 0 && sizes[zone] > 2*others {
				n.config.Log.Warn("the zones are very unequal, so the replicas outside the largest zone keep many more copies; spread the replicas evenly, or raise their Config.MaxMemory",
					"zone", zone, "replicas", sizes[zone], "others", others)
			}
		}
	}
}
