package reports

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	// ChargedIDTTL is how long the ID of a charged request is kept: long enough for a report of the
	// request to reach a slow owner, and for the owner's next copy to reach the standby.
	ChargedIDTTL = 4 * time.Second
	// maxIDs bounds the charges kept per partition. Each takes 40 bytes.
	maxIDs = 1024
)

// ChargedIDs lists the requests most recently charged to the buckets of one partition. The owner
// sends the list to the standby with each copy of the buckets.
//
// Suppose that the owner charges a request, and crashes before it answers. The replica that asked
// then decides without the owner, and reports the request to the next owner. From this list, the
// next owner knows not to charge the request again, or to refund it if it was refused.
//
// On a standby, old charges are dropped only when new ones arrive, because it can't know how long a
// takeover will take. The zero value is empty. It is not safe for concurrent use.
type ChargedIDs struct {
	charges  []timedCharge // the oldest first
	uncopied int           // number of charges added since the last TakeUncopied
}

type timedCharge struct {
	RequestCharge
	added clock.Instant
}

// Add records charges that were already applied to the buckets.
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

// Expire drops the charges older than ChargedIDTTL, for which no report is expected any more.
func (r *ChargedIDs) Expire(now clock.Instant) {
	first := slices.IndexFunc(r.charges, func(c timedCharge) bool { return now.Sub(c.added) <= ChargedIDTTL })
	if first < 0 {
		*r = ChargedIDs{} // free the array, which may have grown during a flood
		return
	}
	r.charges = r.charges[first:]
}

// All returns all charges.
func (r *ChargedIDs) All() []RequestCharge { return r.last(len(r.charges)) }

// TakeUncopied returns the charges added since it was last called.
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

// Charged returns the largest charge recorded under asked.ID, or 0.
func (r *ChargedIDs) Charged(asked RequestCharge) (tokens int64) {
	for _, c := range r.charges {
		if c.ID == asked.ID {
			tokens = max(tokens, c.Tokens)
		}
	}
	return tokens
}
