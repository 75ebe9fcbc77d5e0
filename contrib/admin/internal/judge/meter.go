package judge

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// NearlyFull is the share of a limit from which the page highlights its usage.
const NearlyFull = 0.8

// A Meter is a key's usage under one limit, as the key's requests see it: unlike in a plain
// bucket.LimitUsage, Remaining excludes the tokens that requests of low priority may not take.
type Meter struct {
	bucket.LimitUsage
	Reserved  int64 // the tokens that a rule of low priority leaves to other requests
	MayDiffer bool  // the customer may have other numbers than Limit, and then Remaining is wrong
}

// metersOf returns a meter for each limit of a finding, or none if the usage is unknown.
func metersOf(f Finding) (meters []Meter) {
	for i, u := range f.Usage.Limits {
		m := Meter{LimitUsage: u, MayDiffer: f.MayDiffer[i]}
		if f.InForce.IsLowPriority() {
			m.Reserved = opaque.Rule(f.InForce).Compiled.Parts[i].Reserved
			m.Remaining = max(0, u.Remaining-m.Reserved)
		}
		meters = append(meters, m)
	}
	return meters
}

// Share returns the used tokens as a fraction of the limit's capacity without Reserved. It exceeds 1 if the
// key has used more than that, as after a move to a smaller plan.
func (m Meter) Share() float64 {
	return float64(m.Used) / float64(max(1, m.Limit.Capacity()-m.Reserved))
}

// Percent returns Share in percent, rounded down.
func (m Meter) Percent() int64 {
	return int64(100 * float64(m.Used) / float64(max(1, m.Limit.Capacity()-m.Reserved)))
}

// IsFact reports whether the meter shows tokens that this key has used, under a limit that it is
// known to have.
func (m Meter) IsFact() bool { return m.Used > 0 && !m.Shared && !m.MayDiffer }

func (m Meter) isNearlyFull() bool { return !m.Shared && m.Share() >= NearlyFull }
