// Package waiting has the caller's side of a wait: when to ask the key's owner again, when to give up, and
// when a job may start. The line itself is at the owner; see waiting.go in internal/store.
//
// Start reading at wait.go. admit.go has AdmitJob.
package waiting

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// Node is what a waiting caller needs of its replica. Each bucket.Charge has a valid rate limit. All methods
// must be safe for concurrent use.
type Node interface {
	// Ask decides a Take or a Peek under the rule in force, and counts no decision in the metrics. It sets the
	// Rule, the Digest and the Tokens of r. The error is that of ctx.
	Ask(ctx context.Context, c bucket.Charge, r store.Request) (Answer, error)
	// Count counts a call in the metrics.
	Count(c bucket.Charge, d bucket.Decision)
	// Leave gives up a place in line. If ctx has ended, it doesn't wait for the owner.
	Leave(ctx context.Context, c bucket.Charge, serial uint64)
	Refund(ctx context.Context, receipt bucket.Receipt) error
	// IsBlocked returns false if no override blocks the key, and neither owner nor standby answers.
	IsBlocked(ctx context.Context, c bucket.Charge) (bool, error)
	// TakeAuxiliary takes tokens under another rule, from a bucket that lies beside those of c and has the number.
	TakeAuxiliary(ctx context.Context, c bucket.Charge, number uint64, rule *bucket.Rule, tokens int64) (bucket.Decision, error)

	InForce(rule *bucket.Rule, key string) *bucket.Rule
	// OverridesChanged is closed at the next change of the overrides, and Closing when the node begins to close.
	OverridesChanged() <-chan struct{}
	Closing() <-chan struct{}
}

// Answer is the result of Node.Ask.
type Answer struct {
	bucket.Decision
	HasPlace bool // the caller stands in the key's line
}

// callerUnder returns how a call waits under a rule in force.
func callerUnder(rule *bucket.Rule) store.Caller {
	if rule.IsLowPriority() {
		return store.WaitsLast
	}
	return store.Waits
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// sleep waits for d, or until wake is closed, which may be nil. It returns ctx.Err() if ctx ends first, or
// bucket.ErrClosed if the node closes.
func sleep(ctx context.Context, n Node, d time.Duration, wake <-chan struct{}) error {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
		return ctx.Err()
	case <-n.Closing():
		return bucket.ErrClosed
	}
	return nil
}
