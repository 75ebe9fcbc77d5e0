package store

import (
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// A waiting request is charged now, and leaves at its turn. If a window ends in between, the request
// leaves in the next window, on top of that window's own tokens. Under "50/second; 2500/day", 2,000
// callers that queue just before midnight would make 4,500 calls on the next day.
//
// So a request gets no turn beyond the end of the window that pays for it. It is denied, and asks
// again when that window has ended.

// denyTurnOutsideWindows returns a denial if a turn after delay lies outside a window that it is
// charged to, and otherwise v. pacer is the limit that has caused the delay.
func (k keyBuckets) denyTurnOutsideWindows(v Verdict, pacer *limit.Part, delay time.Duration, t limit.Time) Verdict {
	for i := range k.limits {
		b := &k.limits[i]
		if !pacer.IsFasterThan(b.part) {
			// Under "30/minute; 10/second fixed", turns are 2 s apart, so they can't overfill a second.
			// But nearly all lie beyond the current second. If they were denied, requests that don't
			// wait would take every token, and no waiting one would ever pass.
			continue
		}
		v = k.denyIfLonger(v, i, b.waitForWindow(delay, t))
	}
	return v
}

// waitForWindow returns 0 if a turn after delay lies in the window that holds the charge in b.after.
// Otherwise it returns the nanoseconds until the request should ask again.
func (b *bucket) waitForWindow(delay time.Duration, t limit.Time) int64 {
	if b.part.StartsWindowOnCharge() && b.before.IsFull(t.Now) {
		// This charge would begin a window now, but the provider's window begins when the request
		// arrives there. Ours would end earlier, and the next one would add to the provider's.
		return int64(delay)
	}
	if left := b.after.Part.TimeLeftInLastWindow(b.after.State, t); left <= int64(delay) {
		return left
	}
	return 0
}
