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
	// Running jobs are counted under a rule with another name. Under the calls' rule, ten jobs would hold
	// all ten slots, and their own calls would wait forever. If HTTP handlers call the provider too, allow
	// only nine jobs, so that a slot is left for the handlers.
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

	// Wait for a slot for up to a second. A slot that becomes free is then taken at once, and a job that
	// gets no slot soon frees its worker for the jobs of other accounts.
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
