package limit

import "time"

const (
	// maxLeaseTerm bounds the time for which other replicas admit a key after a block.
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

// Convert is Algorithm.Convert, except for the refill of the next LeaseTerm. These tokens may be an unused
// lease: from 1,000,000 to 100 a second they would become a debt of 100 s. So this part keeps its length
// in time between two token buckets, and other algorithms forget this part.
func (p *Part) Convert(s State, from *Part, t Time) State {
	old, ok := from.Algorithm.(*GCRA)
	if !ok {
		return p.Algorithm.Convert(s, from, t)
	}
	next, ok := p.Algorithm.(*GCRA)
	if !ok {
		s.FullAt -= old.LeaseTerm
		return p.Algorithm.Convert(s, from, t)
	}
	// Both directions have the same term, so conversions back and forth create no tokens.
	t.Now += min(max(old.LeaseTerm, next.LeaseTerm), owed(s, t.Now).nanos)
	return next.Convert(s, from, t)
}
