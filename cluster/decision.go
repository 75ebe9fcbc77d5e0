package cluster

import (
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// complete adds the Limit to a decision, and applies the mode. The place counts the limits, then
// the penalties. In the mode Off, complete writes the whole decision.
func complete(d *bucket.Decision, rule *bucket.Rule, place int, mode bucket.Mode) {
	limits := opaque.Rule(rule).Limits
	switch mode {
	case bucket.Shadow:
		d.Allowed, d.WouldDeny, d.Delay = true, !d.Allowed, 0
	case bucket.Off:
		*d = bucket.Decision{Allowed: true, Remaining: rule.Capacity()}
		place = slices.IndexFunc(limits, func(l bucket.Limit) bool { return l.Capacity() == d.Remaining })
	}
	d.Limit = limits[place]
}
