package lag

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// Delays below minDelay are ignored as the noise of a healthy machine. Delays are capped at
	// maxDelay, so that a long pause is forgotten as quickly as a short one.
	minDelay, maxDelay = 10 * time.Millisecond, 3 * time.Second
	// halfLife is the time in which a Peak decays by half. It is long enough to bridge the moments
	// of an overload when the run queue is short because all requests wait for another replica.
	halfLife = 3 * time.Second
)

// Peak is the longest recent delay. It rises at once, up to 3 s, and halves every 3 s. Below 10 ms
// it is 0, and reading it costs one atomic load. The zero value is ready, and safe for concurrent
// use.
type Peak struct{ highest atomic.Pointer[sample] }

type sample struct {
	delay time.Duration
	time  time.Time
}

// Add records a delay.
func (p *Peak) Add(delay time.Duration) {
	if delay >= minDelay && delay > p.Get() {
		p.highest.Store(&sample{min(delay, maxDelay), time.Now()})
	}
}

// Get returns the current value.
func (p *Peak) Get() time.Duration {
	s := p.highest.Load()
	if s == nil {
		return 0
	}
	halvings := float64(time.Since(s.time)) / float64(halfLife)
	delay := time.Duration(float64(s.delay) / math.Exp2(halvings))
	if delay < minDelay {
		p.highest.CompareAndSwap(s, nil)
		return 0
	}
	return delay
}
