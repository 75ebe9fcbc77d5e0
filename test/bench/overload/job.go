//go:build linux

package main

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// loopRate is the number of checks a second that a job wants.
const loopRate = 2000

// StartJob starts goroutines that compute until StopJob.
func (r *Replica) StartJob(goroutines int, _ *child.None) error {
	var ctx context.Context
	ctx, r.stopJob = context.WithCancel(context.Background())
	for range goroutines {
		go func() {
			for ctx.Err() == nil {
				compute(1000)
			}
		}()
	}
	return nil
}

// StopJob ends those goroutines.
func (r *Replica) StopJob(child.None, *child.None) error {
	r.stopJob()
	return nil
}

// LoopRates are the checks a second that a loop has made.
type LoopRates struct{ Enforced, Off float64 }

// Loop makes checks in one goroutine for the time d. Then it switches their rule off, and repeats
// that.
func (r *Replica) Loop(d time.Duration, rates *LoopRates) (err error) {
	if rates.Enforced, err = r.checkFor(d); err != nil {
		return err
	}
	if err := r.limiter.switchJobOff(context.Background()); err != nil {
		return err
	}
	rates.Off, err = r.checkFor(d)
	return err
}

func (r *Replica) checkFor(d time.Duration) (perSecond float64, err error) {
	began, checks := time.Now(), 0
	for ; time.Since(began) < d; checks++ {
		time.Sleep(time.Duration(checks)*time.Second/loopRate - time.Since(began))
		if err := r.limiter.checkJob(context.Background(), payingKey(checks)); err != nil {
			return 0, err
		}
	}
	return float64(checks) / time.Since(began).Seconds(), nil
}
