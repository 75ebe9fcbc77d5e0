package loadtest

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// The bounds of a Plan. Two cores can send and decide MaxRate calls per second.
const (
	MaxRate     = 20_000
	MaxKeys     = 100_000
	MaxSkew     = 3
	MaxDuration = 10 * time.Minute
	// MaxCalls is the number of calls that can run at the same time.
	MaxCalls = 8192
)

// Plan describes a load: Rate calls per second for a Duration, over a number of Keys. The
// number of calls for the k-th key is proportional to 1/k^Skew, so with 0 all keys get the same.
type Plan struct {
	Rate     int
	Keys     int
	Skew     float64
	Duration time.Duration
}

// Check returns an error for the first number that is out of range. field translates "rate",
// "keys", "skew" and "duration" to the names that the user knows.
func (p Plan) Check(field func(string) string) error {
	switch {
	case p.Rate < 1 || p.Rate > MaxRate:
		return fmt.Errorf("%s %d is not between 1 and %d calls per second", field("rate"), p.Rate, MaxRate)
	case p.Keys < 1 || p.Keys > MaxKeys:
		return fmt.Errorf("%s %d is not between 1 and %d", field("keys"), p.Keys, MaxKeys)
	case math.IsNaN(p.Skew) || p.Skew < 0 || p.Skew > MaxSkew:
		return fmt.Errorf("%s %v is not between 0 (all keys get the same) and %d", field("skew"), p.Skew, MaxSkew)
	case p.Duration <= 0 || p.Duration > MaxDuration:
		return fmt.Errorf("%s %v is not above 0s and up to %v", field("duration"), p.Duration, MaxDuration)
	}
	return nil
}

// Calls returns the number of calls in the plan.
func (p Plan) Calls() int64 {
	return int64(p.Rate) * int64(p.Duration) / int64(time.Second)
}

// due returns the time between the first call and call i.
func (p Plan) due(i int64) time.Duration {
	return time.Duration(i * int64(time.Second) / int64(p.Rate))
}

// Run makes the calls of a plan, each in its own goroutine, and returns when all calls have
// ended. No call begins after the end of ctx. A call is dropped if MaxCalls calls are running;
// Run returns the number of dropped calls.
func Run(ctx context.Context, p Plan, call func(i int64, due time.Time)) (dropped int64) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var running atomic.Int64
	began := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for i := range p.Calls() {
		due := began.Add(p.due(i))
		if wait := time.Until(due); wait > 0 {
			timer.Reset(wait)
			select {
			case <-timer.C:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return dropped
		}
		if running.Load() >= MaxCalls {
			dropped++
			continue
		}
		running.Add(1)
		wg.Go(func() {
			defer running.Add(-1)
			call(i, due)
		})
	}
	return dropped
}
