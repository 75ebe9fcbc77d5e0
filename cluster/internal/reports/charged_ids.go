package reports

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	// IDLifetime is enough for the report about a request to reach a slow owner, and the next copy
	// its standby.
	IDLifetime = 4 * time.Second
	// maxIDs bounds the charges of one partition. Each takes 40 bytes.
	maxIDs = 1024
)

// ChargedIDs has the last requests that owners have charged to the buckets of one partition. It
// travels with the copies, so the owner after a crash charges no report for them, and can refund
// those that were refused.
//
// Only newer charges push old ones out, because a standby can't know how long a takeover will take.
// The zero value is empty. It is not safe for concurrent use.
type ChargedIDs struct {
	charges  []timedCharge // the oldest first
	uncopied int           // the number of charges since TakeUncopied
}

type timedCharge struct {
	RequestCharge
	added clock.Instant
}

// Add adds charges that the buckets contain.
func (r *ChargedIDs) Add(now clock.Instant, charges ...RequestCharge) {
	for _, c := range charges {
		r.Expire(now)
		if len(r.charges) == maxIDs {
			r.charges = r.charges[1:]
		}
		r.charges = append(r.charges, timedCharge{c, now})
		r.uncopied++
	}
}

// Expire drops the charges for which an owner expects no report any more.
func (r *ChargedIDs) Expire(now clock.Instant) {
	first := slices.IndexFunc(r.charges, func(c timedCharge) bool { return now.Sub(c.added) <= IDLifetime })
	if first < 0 {
		*r = ChargedIDs{} // returns the memory after a flood
		return
	}
	r.charges = r.charges[first:]
}

// All returns all charges.
func (r *ChargedIDs) All() []RequestCharge { return r.last(len(r.charges)) }

// TakeUncopied returns the charges since its last call.
func (r *ChargedIDs) TakeUncopied() []RequestCharge {
	charges := r.last(min(r.uncopied, len(r.charges)))
	r.uncopied = 0
	return charges
}

func (r *ChargedIDs) last(n int) (charges []RequestCharge) {
	for _, c := range r.charges[len(r.charges)-n:] {
		charges = append(charges, c.RequestCharge)
	}
	return charges
}

// Charged returns the largest charge for the same request, or 0.
func (r *ChargedIDs) Charged(asked RequestCharge) (tokens int64) {
	for _, c := range r.charges {
		if c.ID == asked.ID {
			tokens = max(tokens, c.Tokens)
		}
	}
	return tokens
}
