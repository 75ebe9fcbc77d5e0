package limit

import (
	"cmp"
	"math"
)

// Bucket is a State together with the limit under which it refills. After the limit of a rule has
// changed, that can still be the former limit. The zero Bucket is full.
//
// The methods take the limit p of the request, and keep three laws:
//
//  1. A change punishes nothing. A bucket that has used more than p allows has no debt: it keeps
//     refilling under its former limit, unless p is faster. A denied request never makes the wait longer.
//  2. A change creates no tokens. The consumption stays, and each moment refills the bucket under one
//     limit only. So two limits may alternate, as they do in a rolling deploy.
//  3. Looking changes nothing. The methods are pure, and the caller stores only the results of charges
//     and denials.
type Bucket struct {
	Part *Part // may be nil if State is full
	State
}

// Under returns the bucket converted to p, if its consumption fits into p or p refills it sooner.
// Otherwise it returns b, which then has no tokens under p.
func (b Bucket) Under(p *Part, t Time) Bucket {
	if b.IsFull(t.Now) {
		return Bucket{Part: p}
	}
	if b.IsUnder(p) {
		return b
	}
	fits := b.Used(t) <= p.Spec.Burst
	if !fits && !p.CanOwe() {
		return b
	}
	converted := Bucket{p, p.Convert(b.State, b.Part, t)}
	if fits || converted.FullAt < b.FullAt {
		return converted
	}
	return b
}

// IsUnder reports whether the bucket refills under the numbers of p.
func (b Bucket) IsUnder(p *Part) bool { return b.Part != nil && b.Part.SameSpec(p) }

// Take is Part.Take for a bucket that may be under a former limit. If the request is denied, next
// has the same consumption as b, and is under the limit that lets the request pass sooner.
func (b Bucket) Take(p *Part, n int64, t Time) (next Bucket, wait int64) {
	next, wait = b.Under(p, t), math.MaxInt64
	if next.IsUnder(p) {
		next.State, wait = p.Take(next.State, n, t)
	}
	if wait == 0 || b.IsFull(t.Now) || b.IsUnder(p) {
		return next, wait
	}
	if !p.canHold(n) {
		return b, wait
	}
	formerWait := b.Part.Until(b.State, p.Spec.Burst-p.Kept-n, t)
	if formerWait <= wait {
		return b, formerWait
	}
	return next, wait
}

// Charge charges n tokens under the bucket's own limit, even if the bucket then has a debt.
func (b Bucket) Charge(n int64, t Time) Bucket {
	return Bucket{b.Part, b.Part.Charge(b.State, n, t)}
}

// Settle changes the charge of the receipt by n tokens, which are negative for a refund.
func (b Bucket) Settle(p *Part, n int64, r Receipt, t Time) Bucket {
	switch {
	case b.IsFull(t.Now):
		return Bucket{Part: p}.Charge(max(n, 0), t)
	case n <= 0:
		return Bucket{b.Part, b.Part.Refund(b.State, -n, r, t)}
	case r.Tokens > 0 && b.Part.CanOwe():
		// If p had admitted the request, the bucket would be under p. So the cost belongs to the
		// bucket's own limit, and must not become a debt under a lower one.
		return b.Charge(n, t).Under(p, t)
	}
	return b.Under(p, t).Charge(n, t)
}

// Used returns the consumption in tokens.
func (b Bucket) Used(t Time) int64 {
	if b.IsFull(t.Now) {
		return 0
	}
	return b.Part.Used(b.State, t)
}

// Debt returns the consumption above the capacity of the bucket's own limit.
func (b Bucket) Debt(t Time) int64 {
	if b.IsFull(t.Now) {
		return 0
	}
	return max(0, b.Used(t)-b.Part.Spec.Burst)
}

// Left returns the number of whole tokens that the bucket has under p, and the nanoseconds until
// it is full.
func (b Bucket) Left(p *Part, t Time) (remaining, reset int64) {
	if b.IsFull(t.Now) {
		return p.Spec.Burst, 0
	}
	return max(0, p.Spec.Burst-b.Used(t)), b.FullAt - t.Now
}

// Merge returns the bucket with the larger consumption, under the limit that it has.
func (b Bucket) Merge(other Bucket, t Time) Bucket {
	if other.Part != nil && b.IsUnder(other.Part) {
		return Bucket{b.Part, b.Part.Merge(b.State, other.State, t)}
	}
	order := cmp.Or(cmp.Compare(b.Used(t), other.Used(t)), cmp.Compare(b.FullAt, other.FullAt))
	if order < 0 {
		return other
	}
	return b
}
