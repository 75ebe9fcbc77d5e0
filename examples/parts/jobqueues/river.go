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
	// AdmitJob needs the key that the transport counts the calls by, which is the account here. If your
	// transport has no Key function, pass the provider's host name, in lower case and without the port.
	delay, err := w.node.AdmitJob(ctx, w.transport.Rule, job.Args.Account, 1)
	if err != nil {
		return err
	}
	if delay > 0 {
		return river.JobSnooze(delay) // River doesn't count a snooze as an attempt
	}
	return w.sync(ctx, job.Args)
}

// RiverConfig returns the argument for river.NewClient. Stop that client before you close the node.
func RiverConfig(node bucket.Limiter) *river.Config {
	workers := river.NewWorkers()
	river.AddWorker(workers, &SyncWorker{syncer: syncer{node, newTransport(node)}})
	return &river.Config{
		Workers: workers,
		// An account with a backlog occupies 20 calls per second × (10 s + the length of a call) workers in
		// all replicas together: 220 if a call takes a second. Run more workers than such accounts occupy, or
		// the jobs of other accounts have to wait.
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 300}},
	}
}
