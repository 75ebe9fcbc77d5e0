package main

import (
	"slices"
	"strconv"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// Without zones, some keys would have both owner and standby among the killed replicas.
func TestExhaustedKeysOutliveTheirZone(t *testing.T) {
	size.Long(t)
	const keys = 100
	d := newDemo(t)
	rule := bucket.MustRule("quota", "1/day")
	survivor := d.liveReplicas()[1].node
	// admitted takes a token for each key, until the owner has answered.
	admitted := func() (n int) {
		for key := range keys {
			eventually(t, "the owner decides", func() bool {
				decision, err := survivor.Take(t.Context(), rule, strconv.Itoa(key), 1)
				if decision.Allowed {
					n++
				}
				return err == nil && !decision.Degraded
			})
		}
		return n
	}

	eventually(t, "every partition is in its place", d.placed)
	if n := admitted(); n != keys {
		t.Fatalf("%d of %d new keys were admitted", n, keys)
	}
	eventually(t, "owner and standby have each bucket", func() bool { return d.buckets() == 2*keys })

	url := d.balancer.url() + dashboardPath + "api/kill-zone"
	killZone := func(zone string) answer {
		return newClient(t, "").do("POST", url, `{"name":"`+zone+`"}`, "Content-Type: application/json")
	}
	wantStatus(t, killZone("zone-a"), 200)
	wantStatus(t, killZone("zone-b"), 400) // the last zone
	if got := d.numbers(); got != "2" {
		t.Fatalf("replicas %s are left, want 2", got)
	}
	eventually(t, "replica-2 has taken over", d.hasConverged)
	if n := admitted(); n != 0 {
		t.Errorf("%d of %d exhausted keys were admitted after their zone was killed", n, keys)
	}
}

// buckets counts the buckets of all replicas, with the copies. CopyLag can't tell that a charge was
// copied: it is also 0 until the owner collects the change.
func (d *demo) buckets() (n int) {
	for _, r := range d.liveReplicas() {
		n += r.node.Metrics().Buckets.Buckets
	}
	return n
}

// placed reports whether every partition is at its assigned owner and has a standby.
func (d *demo) placed() bool {
	for _, r := range d.liveReplicas() {
		members := r.node.Status().Members
		self := members[slices.IndexFunc(members, func(m cluster.Member) bool { return m.Self })]
		if r.node.Status().Ownership.Owned != self.Partitions || r.node.Metrics().CopyLag > 0 {
			return false
		}
	}
	return true
}
