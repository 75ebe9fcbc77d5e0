package buckettest_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// arguments are those of one call. n is its tokens, or the hours of a block.
type arguments struct {
	ctx  context.Context
	rule *bucket.Rule
	key  string
	n    int64
}

// callMethod calls the method of bucket.Limiter with this name, and returns its error.
func callMethod(l bucket.Limiter, method string, a arguments) (err error) {
	valid := bucket.MustRule("valid", "10/hour")
	// receipt is zero unless a.rule is a rate limit that allows a request.
	receipt := func() bucket.Receipt {
		d, _ := l.Take(context.Background(), a.rule, a.key, 1)
		return d.Receipt
	}
	switch method {
	case "Take":
		_, err = l.Take(a.ctx, a.rule, a.key, a.n)
	case "TakeAtMost":
		_, err = l.TakeAtMost(a.ctx, a.rule, a.key, a.n)
	case "TakeAll": // each charge can have its own mistake
		_, err = l.TakeAll(a.ctx, []bucket.Charge{{Rule: a.rule, Key: a.key, Tokens: 1}, {Rule: valid, Key: a.key, Tokens: a.n}})
	case "Peek":
		_, err = l.Peek(a.ctx, a.rule, a.key, a.n)
	case "Wait":
		_, err = l.Wait(a.ctx, a.rule, a.key, a.n)
	case "AdmitJob":
		_, err = l.AdmitJob(a.ctx, a.rule, a.key, a.n)
	case "Acquire":
		_, _, err = l.Acquire(a.ctx, a.rule, a.key)
	case "AcquireWait":
		_, _, err = l.AcquireWait(a.ctx, a.rule, a.key)
	case "Settle":
		_, err = l.Settle(a.ctx, receipt(), a.n)
	case "Refund":
		err = l.Refund(a.ctx, receipt())
	case "Adjust":
		_, err = l.Adjust(a.ctx, a.rule, a.key, a.n)
	case "Usage":
		_, err = l.Usage(a.ctx, a.rule, a.key)
	case "Quota":
		_, err = l.Quota(a.ctx, a.rule, a.key)
	case "Reset":
		err = l.Reset(a.ctx, a.rule, a.key)
	case "Block":
		err = l.Block(a.ctx, a.rule, a.key, time.Duration(a.n)*time.Hour)
	case "Unblock":
		err = l.Unblock(a.ctx, a.rule, a.key)
	default:
		panic("callMethod lacks a case for " + method)
	}
	return err
}

// methodsWithAnError returns the names of the methods of bucket.Limiter that can fail.
func methodsWithAnError() (names []string) {
	for method := range reflect.TypeFor[bucket.Limiter]().Methods() {
		if slices.Contains(slices.Collect(method.Type.Outs()), reflect.TypeFor[error]()) {
			names = append(names, method.Name)
		}
	}
	return names
}

// causesOf returns the errors that errors.Is finds in err. If it finds none, the result is the text of err
// without the name of its package.
func causesOf(err error) (causes []string) {
	for _, cause := range []error{
		nil, context.Canceled, context.DeadlineExceeded, bucket.ErrNilRule, bucket.ErrBadCost, bucket.ErrNotRateLimit,
		bucket.ErrNotConcurrencyLimit, bucket.ErrBadReceipt, bucket.ErrNoDebt, bucket.ErrNever, bucket.ErrNoQuota,
	} {
		if errors.Is(err, cause) {
			causes = append(causes, fmt.Sprint(cause))
		}
	}
	if causes != nil {
		return causes
	}
	_, text, _ := strings.Cut(err.Error(), ": ")
	return []string{text}
}

// Every method gets every combination of valid and invalid arguments, so also several mistakes at once.
func TestInvalidArgumentsGiveTheErrorsOfANode(t *testing.T) {
	rules := []*bucket.Rule{nil, {}}
	for _, text := range []string{"10/hour", "10/hour log", "10/day calendar", "0/hour", "2 concurrent", "0 concurrent"} {
		for _, mode := range []bucket.Mode{bucket.Enforce, bucket.Shadow, bucket.Off} {
			rules = append(rules, bucket.MustRule("api", text, bucket.WithMode(mode)))
		}
	}
	synctest.Test(t, func(t *testing.T) {
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		node, fake := setup.Node(t, cluster.Config{}), buckettest.New(new(recorder))
		for _, method := range methodsWithAnError() {
			for _, ctx := range []context.Context{t.Context(), cancelled} {
				for _, rule := range rules {
					for _, n := range []int64{-1, 0, 1, 11, 100_000} {
						a := arguments{ctx, rule, fmt.Sprint(method, ctx.Err(), rule, n), n} // no two calls share a key
						got, want := callMethod(fake, method, a), callMethod(node, method, a)
						if !slices.Equal(causesOf(got), causesOf(want)) {
							t.Errorf("%s(context with error %v, %q, %d) = %v, want %v", method, ctx.Err(), rule, n, got, want)
						}
					}
				}
			}
		}
	})
}
