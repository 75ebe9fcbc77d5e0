package waittest

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// ErrDone is the error with which a job ends its worker, without failing the test.
var ErrDone = errors.New("the worker is done")

// Backlog has workers that each repeat a job, at the longest until the test ends. Its Log has the
// end of each job that has succeeded. An error ends a worker, and before Stop it fails the test.
type Backlog struct {
	Log
	// Break is the longest random pause after a job. Set it before Start.
	Break time.Duration

	t          testing.TB
	ctx        context.Context
	cancel     context.CancelFunc
	workers    int
	running    sync.WaitGroup
	isOver     atomic.Bool
	longestJob time.Duration // under the Log's lock
}

// NewBacklog returns a Backlog without workers.
func NewBacklog(t testing.TB) *Backlog {
	b := &Backlog{t: t}
	b.ctx, b.cancel = context.WithCancel(t.Context())
	t.Cleanup(b.Stop)
	return b
}

// Start adds workers, and returns b. All workers of a backlog are numbered from 0.
func (b *Backlog) Start(workers int, job func(ctx context.Context, worker int) error) *Backlog {
	for range workers {
		worker := b.workers
		b.workers++
		b.running.Go(func() { b.work(worker, job) })
	}
	return b
}

func (b *Backlog) work(worker int, job func(context.Context, int) error) {
	for b.ctx.Err() == nil && !b.isOver.Load() {
		began := time.Now()
		err := job(b.ctx, worker)
		b.mu.Lock()
		b.longestJob = max(b.longestJob, time.Since(began))
		b.mu.Unlock()
		if err != nil {
			if b.ctx.Err() == nil && !errors.Is(err, ErrDone) {
				b.t.Errorf("worker %d has failed after %v: %v", worker, time.Since(began), err)
			}
			return
		}
		b.add(Call{Worker: worker})
		if b.Break > 0 {
			time.Sleep(rand.N(b.Break))
		}
	}
}

// Wait waits until all workers have ended.
func (b *Backlog) Wait() { b.running.Wait() }

// Finish lets each worker finish its job, and waits for that.
func (b *Backlog) Finish() {
	b.isOver.Store(true)
	b.Wait()
}

// Stop cancels the jobs, and waits for the workers.
func (b *Backlog) Stop() {
	b.cancel()
	b.Wait()
}

// LongestJob returns the longest time that a job has taken, even if it was cancelled. Call it after
// the workers have ended.
func (b *Backlog) LongestJob() time.Duration { return b.longestJob }
