package limit

import "time"

const (
	// A lease can outlast the beginning of a block, so leases must be short.
	maxLeaseTerm = int64(50 * time.Millisecond)
	// A shorter or smaller lease would save few messages.
	minLeaseTerm   = int64(time.Millisecond)
	minLeaseTokens = 50
)

// leaseTerm returns GCRA.LeaseTerm.
func (g *GCRA) leaseTerm() int64 {
	term := min(g.all.nanos/100, maxLeaseTerm)
	if term < max(minLeaseTerm, g.cost(minLeaseTokens).nanos) {
		return 0
	}
	return term
}
