package outgoing

import (
	"errors"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

const (
	defaultMaxWait  = time.Minute
	defaultMaxPause = 24 * time.Hour
)

// limits has the fields that Transport and Interceptor share.
type limits struct {
	limiter                    bucket.Limiter
	rule, requests, concurrent *bucket.Rule
	hasCost                    bool // rule counts tokens, not requests
	maxWait, maxPause          time.Duration
	maxTries                   int
	pauses                     *pauses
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
	if l.rule != nil && l.requests != nil {
		require(l.rule.Name() != l.requests.Name(), "Rule and Requests have the same name, so they would share a bucket; rename one")
	}
	require(l.maxWait >= 0, "the field MaxWait is %v; give a time above 0, or 0 for %v", l.maxWait, defaultMaxWait)
	require(l.maxPause >= 0, "the field MaxPause is %v; give a time above 0, or 0 for %v", l.maxPause, defaultMaxPause)
	require(l.maxTries >= 0, "the field MaxTries is %d; give at least 1, or 0 to send a request once", l.maxTries)
	return errors.Join(errs...)
}

func isConcurrent(rule *bucket.Rule) bool {
	if rule == nil {
		return false
	}
	_, ok := rule.Concurrent()
	return ok
}
