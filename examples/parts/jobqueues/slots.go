package jobqueues

import (
	"context"
	"errors"
	"time"

	"github.com/riverqueue/river"

	"github.com/shoal-dev/shoal/bucket"
)

// This file extends river.go for a provider that also limits concurrent calls.

// SlotWorker is a SyncWorker that runs no more jobs of an account than the provider has slots.
type SlotWorker struct {
	river.WorkerDefaults[SyncArgs]
	syncer
	jobSlots *bucket.Rule
}

func NewSlotWorker(node bucket.Limiter) *SlotWorker {
	transport := newTransport(node)
	transport.Concurrent = bucket.MustRule("provider calls", "10 concurrent")
	// Jobs need a rule with another name. Otherwise they would hold the slots that their calls wait for.
	// If handlers share the provider's slots, give jobs one less.
	jobSlots := bucket.MustRule("provider jobs", "10 concurrent")
	return &SlotWorker{syncer: syncer{node, transport}, jobSlots: jobSlots}
}

func (w *SlotWorker) Work(ctx context.Context, job *river.Job[SyncArgs]) error {
	delay, err := w.node.AdmitJob(ctx, w.transport.Rule, job.Args.Account, 1)
	if err != nil {
		return err
	}
	if delay > 0 {
		return river.JobSnooze(delay)
	}

	// Wait briefly, so that a slot finds a job as soon as it is free, but no job holds its worker for long.
	slotCtx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	release, _, err := w.node.AcquireWait(slotCtx, w.jobSlots, job.Args.Account)
	if errors.Is(err, context.DeadlineExceeded) {
		return river.JobSnooze(time.Second)
	}
	if err != nil {
		return err
	}
	defer release()
	return w.sync(ctx, job.Args)
}
