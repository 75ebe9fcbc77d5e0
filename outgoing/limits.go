package outgoing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/bucket"
)

const (
	defaultMaxPause = time.Minute
	jobMaxWait      = 2 * defaultMaxPause // so that a job outlasts a pause
)

// limits has the fields that Transport and Interceptor share.
type limits struct {
	limiter                    bucket.Limiter
	rule, requests, concurrent *bucket.Rule
	hasCost                    bool // rule counts tokens, not requests
	maxWait, maxPause          time.Duration
	maxTries                   int
	pauses                     *pauses
	patience                   *patience
}

// check reports all invalid fields.
func (l *limits) check() error {
	var errs []error
	require := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	require(l.limiter != nil, "the field Limiter is nil; give a *cluster.Node")
	require(l.rule != nil, `the field Rule is nil; give a rule such as bucket.MustRule("provider", "20/second burst 1")`)
	require(!isConcurrent(l.rule), "the field Rule limits concurrency; give that rule as Concurrent, and a rate as Rule")
	require(!isConcurrent(l.requests), "the field Requests limits concurrency; give that rule as Concurrent")
	if l.concurrent != nil {
		require(isConcurrent(l.concurrent), `the field Concurrent is a rate; give a limit such as "10 concurrent"`)
	}
	if l.requests != nil {
		require(l.concurrent != nil, `the field Requests needs Concurrent, or waiting requests would spend their tokens in a bunch; add a limit such as "20 concurrent"`)
	}
	if l.rule != nil && l.requests != nil {
		require(l.rule.Name() != l.requests.Name(), "Rule and Requests have the same name, so they would share a bucket; rename one")
	}
	require(l.maxWait >= 0, "the field MaxWait is %v; give a time above 0, or 0 for the default", l.maxWait)
	require(l.maxPause >= 0, "the field MaxPause is %v; give a time above 0, or 0 for %v", l.maxPause, defaultMaxPause)
	require(l.maxTries >= 0, "the field MaxTries is %d; give at least 1, or 0 to send a request once", l.maxTries)
	return errors.Join(errs...)
}

// longestWait returns the time that a call may spend in all queues together. Under overload every
// call waits that long, so the rest of the caller's time must suffice for the provider.
func (l *limits) longestWait(ctx context.Context) time.Duration {
	wait := l.maxWait
	if wait == 0 && hasClient(ctx) {
		// This holds with a deadline too. It may be the timeout of an http.Client or an SDK, which
		// doesn't tell when the server's own client hangs up.
		wait = l.patience.ofClients()
	}
	if deadline, ok := ctx.Deadline(); ok {
		return min(cmp.Or(wait, bucket.Never), l.patience.beforeDeadline(time.Until(deadline)))
	}
	return cmp.Or(wait, jobMaxWait)
}

// hasClient reports whether ctx belongs to a request that an HTTP or gRPC server is handling.
func hasClient(ctx context.Context) bool {
	if ctx.Done() == nil { // a job that a handler has started with context.WithoutCancel
		return false
	}
	return ctx.Value(http.ServerContextKey) != nil || grpc.ServerTransportStreamFromContext(ctx) != nil
}

func isConcurrent(rule *bucket.Rule) bool {
	if rule == nil {
		return false
	}
	_, ok := rule.Concurrent()
	return ok
}
