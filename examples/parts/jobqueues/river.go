package jobqueues

import (
	"context"

	"github.com/riverqueue/river"

	"github.com/shoal-dev/shoal/bucket"
)

// This file lets River work at a provider's pace. provider.go has the transport and the job.

// Kind names the job for River.
func (SyncArgs) Kind() string { return "sync" }

// SyncWorker starts a job only if the provider can serve it, and snoozes it otherwise.
type SyncWorker struct {
	river.WorkerDefaults[SyncArgs]
	syncer
}

func (w *SyncWorker) Work(ctx context.Context, job *river.Job[SyncArgs]) error {
	// This transport's Key returns the account. Without Key, pass the host name, in lower case and without the port.
	delay, err := w.node.AdmitJob(ctx, w.transport.Rule, job.Args.Account, 1)
	if err != nil {
		return err
	}
	if delay > 0 {
		return river.JobSnooze(delay) // counts no attempt
	}
	return w.sync(ctx, job.Args)
}

// RiverConfig returns the argument for river.NewClient. Stop that client before you close the node.
func RiverConfig(node bucket.Limiter) *river.Config {
	workers := river.NewWorkers()
	river.AddWorker(workers, &SyncWorker{syncer: syncer{node, newTransport(node)}})
	return &river.Config{
		Workers: workers,
		// In all replicas together, each busy account can hold about 200 workers: the calls that its
		// rate allows in 10 s. Run more, or others wait.
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 300}},
	}
}
