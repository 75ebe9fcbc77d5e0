package waittest

import "time"

// Meter is one limit of a Provider. It shares no code with Shoal's algorithms.
type Meter interface {
	fits(tokens int64) bool
	charge(tokens int64)
}

// TokenBucket returns a bucket that gets a token back in each interval. It lets a call be early by the jitter.
func TokenBucket(interval time.Duration, burst int64, jitter time.Duration) Meter {
	return &tokenBucket{interval: interval, depth: time.Duration(burst)*interval + jitter}
}

type tokenBucket struct {
	interval, depth time.Duration
	fullAt          time.Time
}

// refillTime returns the time until the bucket would be full, after a charge.
func (b *tokenBucket) refillTime(tokens int64) time.Duration {
	return max(0, time.Until(b.fullAt)) + time.Duration(tokens)*b.interval
}

func (b *tokenBucket) fits(tokens int64) bool { return b.refillTime(tokens) <= b.depth }
func (b *tokenBucket) charge(tokens int64)    { b.fullAt = time.Now().Add(b.refillTime(tokens)) }

// SlidingLog returns a limit for any span of the given length.
func SlidingLog(count int64, per time.Duration) Meter {
	return &window{left: count, expiry: func() time.Time { return time.Now().Add(per) }}
}

// FixedWindow returns a limit whose windows begin at multiples of their length.
func FixedWindow(count int64, per time.Duration) Meter {
	return &window{left: count, expiry: func() time.Time { return time.Now().Truncate(per).Add(per) }}
}

// window counts each charge until its expiry.
type window struct {
	left    int64
	expiry  func() time.Time
	charges []windowCharge // oldest first
}

type windowCharge struct {
	tokens int64
	expiry time.Time
}

func (w *window) fits(tokens int64) bool {
	for len(w.charges) > 0 && time.Until(w.charges[0].expiry) <= 0 {
		w.left += w.charges[0].tokens
		w.charges = w.charges[1:]
	}
	return tokens <= w.left
}

func (w *window) charge(tokens int64) {
	w.left -= tokens
	w.charges = append(w.charges, windowCharge{tokens, w.expiry()})
}
