package outgoing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
)

// Limiter gives turns to requests. *cluster.Node is a Limiter.
type Limiter interface {
	// Wait charges tokens to key, and returns at the turn of the request.
	Wait(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error)
	// Block denies all requests for key. A longer block stays.
	Block(ctx context.Context, rule *bucket.Rule, key string, d time.Duration) error
}

const (
	defaultMaxPause = time.Hour
	defaultMaxTries = 5
)

// turns are the turns of one request: one for each try.
type turns struct {
	limiter  Limiter
	pauses   *sync.Map // from a key to the end of a pause that the limiter has not confirmed
	rule     *bucket.Rule
	key      string
	tokens   int64
	maxPause time.Duration // 0 for defaultMaxPause
	maxTries int           // 0 for defaultMaxTries
	tries    int           // so far
	answer   string        // of the provider to the last try
	resume   time.Time     // the end of the pause after the last try
}

// wait returns at the turn of the next try.
func (t *turns) wait(ctx context.Context) error {
	err := t.faults()
	for again := true; again && err == nil; again = t.joinPause() {
		if err = t.sleep(ctx); err == nil {
			_, err = t.limiter.Wait(ctx, t.rule, t.key, t.tokens)
		}
	}
	if err != nil {
		return &turnError{t.answer, err}
	}
	t.tries++
	return nil
}

// joinPause reports whether the request must wait for an unconfirmed pause, and notes the end.
func (t *turns) joinPause() bool {
	if end, ok := t.pauses.Load(t.key); ok {
		t.resume = end.(time.Time)
	}
	return time.Now().Before(t.resume)
}

// faults explains all wrong fields of a Transport or an Interceptor.
func (t *turns) faults() error {
	var faults []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			faults = append(faults, fmt.Errorf(format, args...))
		}
	}
	check(t.limiter != nil, "the field Limiter is nil; give a *cluster.Node")
	check(t.rule != nil, `the field Rule is nil; give a rule such as bucket.MustRule("provider", "20/second burst 1")`)
	check(t.tokens >= 0, "Cost returned %d; give at least 0", t.tokens)
	check(t.maxPause >= 0, "the field MaxPause is %v; give a time above 0, or 0 for %v", t.maxPause, defaultMaxPause)
	check(t.maxTries >= 0, "the field MaxTries is %d; give at least 1, or 0 for %d", t.maxTries, defaultMaxTries)
	return errors.Join(faults...)
}

// sleep waits for the end of the pause. The limiter would not wait under a rule in the mode Shadow, or
// if the block was lost.
func (t *turns) sleep(ctx context.Context) error {
	if t.resume.IsZero() {
		return nil
	}
	select {
	case <-time.After(time.Until(t.resume)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pause stops the requests of all replicas for some time, because of a provider's answer. The result
// says whether a refused request can be sent again afterwards.
func (t *turns) pause(ctx context.Context, d time.Duration, answer string) (again bool) {
	if d <= 0 {
		return false
	}
	d = min(d, cmp.Or(t.maxPause, defaultMaxPause))
	t.answer, t.resume = answer, time.Now().Add(d)
	end := t.resume
	t.pauses.Store(t.key, end)
	forget := func() { t.pauses.CompareAndDelete(t.key, end) }
	if t.block(ctx, d) == nil {
		forget()
	} else { // the other replicas learn of the pause by their own requests
		time.AfterFunc(d, forget)
	}
	deadline, ok := ctx.Deadline()
	return t.tries < cmp.Or(t.maxTries, defaultMaxTries) && ctx.Err() == nil && (!ok || deadline.After(t.resume))
}

// blockGrace is the time that a block may take after the deadline of the request.
const blockGrace = 20 * time.Millisecond

// block tells the limiter about a pause, even if the caller has given up.
func (t *turns) block(ctx context.Context, d time.Duration) error {
	within := context.WithoutCancel(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		within, cancel = context.WithTimeout(within, max(blockGrace, time.Until(deadline)))
		defer cancel()
	}
	return t.limiter.Block(within, t.rule, t.key, d)
}

// turnError says why a request was not sent. The text has no key, because a key can be secret.
type turnError struct {
	answer string // of the provider to the last try, or ""
	err    error
}

func (e *turnError) Error() string {
	if e.answer != "" {
		return fmt.Sprintf("outgoing: no further turn after the answer %s: %v", e.answer, e.err)
	}
	return fmt.Sprintf("outgoing: no turn: %v", e.err)
}

func (e *turnError) Unwrap() error { return e.err }

// Timeout is for url.Error and os.IsTimeout.
func (e *turnError) Timeout() bool { return errors.Is(e.err, context.DeadlineExceeded) }

// GRPCStatus is for package status.
func (e *turnError) GRPCStatus() *status.Status {
	code := status.FromContextError(e.err).Code()
	if code == codes.Unknown {
		code = codes.ResourceExhausted
	}
	return status.New(code, e.Error())
}
