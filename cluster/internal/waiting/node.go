// Package waiting has the caller's side of a wait: when to ask the key's owner again, when to give up, and
// when a job may start. The key's wait queue is at the owner; see package store.
//
// Start reading at wait.go. admit.go has AdmitJob.
package waiting

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// Node is what a waiting caller needs of its replica. The rule of each bucket.Charge is a valid rate limit.
// All methods must be safe for concurrent use.
type Node interface {
	// Ask decides a Take or a Peek under the rule that applies to the key after overrides, and counts no
	// decision in the metrics. It sets the Rule, the Digest and the Tokens of r. The error is that of ctx.
	Ask(ctx context.Context, c bucket.Charge, r store.Request) (Answer, error)
	// Count counts a call in the metrics.
	Count(c bucket.Charge, d bucket.Decision)
	// Leave gives up the place with the given serial in the key's wait queue. If ctx has ended, Leave doesn't
	// wait for the owner's answer.
	Leave(ctx context.Context, c bucket.Charge, serial uint64)
	Refund(ctx context.Context, receipt bucket.Receipt) error
	// IsBlocked reports whether the key is blocked, by an override or by Block. If neither the owner nor the
	// standby answers, only overrides count.
	IsBlocked(ctx context.Context, c bucket.Charge) (bool, error)
	// TakeAuxiliary takes tokens under rule from an auxiliary bucket of c's key: a hidden bucket that has the
	// same owner as the key's own buckets. number tells a key's auxiliary buckets apart, and is not 0.
	TakeAuxiliary(ctx context.Context, c bucket.Charge, number uint64, rule *bucket.Rule, tokens int64) (bucket.Decision, error)

	InForce(rule *bucket.Rule, key string) *bucket.Rule
	// OverridesChanged returns a channel that is closed at the next change of the overrides.
	OverridesChanged() <-chan struct{}
	// Closing returns a channel that is closed when the node begins to close.
	Closing() <-chan struct{}
}

// Answer is the result of Node.Ask.
type Answer struct {
	bucket.Decision
	HasPlace bool // the caller has a place in the key's wait queue
}

// callerUnder returns the kind of waiting caller for a rule. Under a rule of low priority, a caller waits
// behind all others.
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
