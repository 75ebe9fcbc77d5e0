package jobqueues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hibiken/asynq"

	"github.com/shoal-dev/shoal/bucket"
)

// This file lets asynq work at a provider's pace. provider.go has the transport and the job.

// postponedError puts a task back into its queue. If you have an ErrorHandler, let it ignore this error.
type postponedError struct{ delay time.Duration }

func (e *postponedError) Error() string { return fmt.Sprint("postponed for ", e.delay) }

// AsynqConfig returns the argument for asynq.NewServer. Shut that server down before you close the node.
func AsynqConfig() asynq.Config {
	return asynq.Config{
		// An account with a backlog occupies 20 calls per second × (10 s + the length of a call) workers in
		// all replicas together: 220 if a call takes a second. Run more workers than such accounts occupy, or
		// the tasks of other accounts have to wait.
		Concurrency: 300,
		IsFailure: func(err error) bool { // postponing a task doesn't count toward its MaxRetry
			_, isPostponed := errors.AsType[*postponedError](err)
			return !isPostponed
		},
		RetryDelayFunc: func(retried int, err error, task *asynq.Task) time.Duration {
			if postponed, ok := errors.AsType[*postponedError](err); ok {
				return postponed.delay
			}
			return asynq.DefaultRetryDelayFunc(retried, err, task)
		},
	}
}

// SyncHandler starts a task only if the provider can serve it, and postpones it otherwise.
type SyncHandler struct{ syncer }

func NewSyncHandler(node bucket.Limiter) *SyncHandler {
	return &SyncHandler{syncer{node, newTransport(node)}}
}

func (h *SyncHandler) ProcessTask(ctx context.Context, task *asynq.Task) error {
	var args SyncArgs
	if err := json.Unmarshal(task.Payload(), &args); err != nil {
		return fmt.Errorf("%w: %w", err, asynq.SkipRetry)
	}
	if isLastTry(ctx) {
		// asynq archives a task whose last try returns any error, even a postponedError. So run the
		// task now, without asking AdmitJob. With MaxRetry(0) every try is the last, and no task would
		// ever be postponed, so allow tasks at least one retry.
		return h.sync(ctx, args)
	}
	// AdmitJob needs the key that the transport counts the calls by, which is the account here. If your
	// transport has no Key function, pass the provider's host name, in lower case and without the port.
	delay, err := h.node.AdmitJob(ctx, h.transport.Rule, args.Account, 1)
	if err != nil {
		return err
	}
	if delay > 0 {
		return &postponedError{delay}
	}
	return h.sync(ctx, args)
}

func isLastTry(ctx context.Context) bool {
	retried, _ := asynq.GetRetryCount(ctx)
	maxRetry, _ := asynq.GetMaxRetry(ctx)
	return retried >= maxRetry
}
