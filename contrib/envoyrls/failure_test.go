package envoyrls_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// recorder is a node that records its calls. take can replace the decisions of the node.
type recorder struct {
	*cluster.Node
	take func(key string, tokens int64) (bucket.Decision, error) // nil, or the zero Decision, for the node's decision

	mu      sync.Mutex
	refunds int
}

func newRecorder(t *testing.T) *recorder { return &recorder{Node: newNode(t)} }

func (r *recorder) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	if r.take != nil {
		if d, err := r.take(key, tokens); d != (bucket.Decision{}) || err != nil {
			return d, err
		}
	}
	return r.Node.Take(ctx, rule, key, tokens)
}

func (r *recorder) Refund(ctx context.Context, receipt bucket.Receipt) error {
	r.mu.Lock()
	r.refunds++
	r.mu.Unlock()
	return cmp.Or(r.Node.Refund(ctx, receipt), bucket.ErrNoOwner) // as if the answer were lost
}

const simple = `{domain: d, descriptors: [{key: a, rate_limit: {unit: minute, requests_per_unit: 3}}]}`

// An error is reported only if no descriptor is over its limit.
func TestCodesAfterErrors(t *testing.T) {
	for _, c := range []struct {
		err  error
		code codes.Code
	}{
		{bucket.ErrClosed, codes.Unavailable},
		{context.Canceled, codes.Canceled},
		{context.DeadlineExceeded, codes.DeadlineExceeded},
		{bucket.ErrNotRateLimit, codes.FailedPrecondition},
		{errors.New("odd"), codes.Internal},
	} {
		l := newRecorder(t)
		l.take = func(key string, _ int64) (bucket.Decision, error) {
			if key == "bad" {
				return bucket.Decision{}, c.err
			}
			return bucket.Decision{}, nil
		}
		s := service(t, l, config(t, simple), envoyrls.Options{})
		_, err := s.ShouldRateLimit(t.Context(), request("d", "a=1, a=bad"))
		if status.Code(err) != c.code || !strings.Contains(err.Error(), c.err.Error()) {
			t.Errorf("ShouldRateLimit() with limiter error %q = %v, want that error with code %v", c.err, err, c.code)
		}
		expect(t, s, request("d", "a=1"), "OK: OK 1")
		expect(t, s, request("d", "a=1"), "OK: OK 0")
		expect(t, s, request("d", "a=1, a=bad"), "OVER_LIMIT: OVER_LIMIT 0, OK")
	}
}

func TestFailedRefund(t *testing.T) {
	l := newRecorder(t)
	s := service(t, l, config(t, simple), envoyrls.Options{RefundDenied: true})
	for range 3 {
		_, err := s.ShouldRateLimit(t.Context(), request("d", "a=1"))
		setup.Must(t, err)
	}
	expect(t, s, request("d", "a=1, a=2"), "OVER_LIMIT: OVER_LIMIT 0, OK 3")
	if l.refunds != 1 {
		t.Errorf("the limiter got %d refunds, want 1", l.refunds)
	}
	expect(t, s, request("d", "a=2"), "OK: OK 2")
}

// slowRefunds is a node whose refunds take a second.
type slowRefunds struct{ *cluster.Node }

func (slowRefunds) Refund(context.Context, bucket.Receipt) error {
	time.Sleep(time.Second)
	return bucket.ErrNoOwner
}

// A denial that came after Envoy's deadline would let the request pass.
func TestDenialDoesNotWaitForARefund(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service(t, slowRefunds{newNode(t)}, config(t, simple), envoyrls.Options{RefundDenied: true})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		r := request("d", "a=1, a=2")
		r.Descriptors[0].HitsAddend = wrapperspb.UInt64(4)
		if got := text(s.ShouldRateLimit(ctx, r)); got != "OVER_LIMIT: OVER_LIMIT 0, OK 3" || ctx.Err() != nil {
			t.Errorf("ShouldRateLimit() = %s with context error %v, want OVER_LIMIT: OVER_LIMIT 0, OK 3 before the context ends", got, ctx.Err())
		}
		time.Sleep(time.Second)
	})
}

func TestMalformedRequests(t *testing.T) {
	s := service(t, newRecorder(t), config(t, simple), envoyrls.Options{})
	for r, says := range map[*rls.RateLimitRequest]string{nil: "no domain", request("", "a=1"): "no domain", {Domain: "d"}: "no descriptors"} {
		_, err := s.ShouldRateLimit(t.Context(), r)
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), says) {
			t.Errorf("ShouldRateLimit(%v) = %v, want InvalidArgument with %q", r, err, says)
		}
	}
}

func TestNewErrors(t *testing.T) {
	_, err := envoyrls.New(nil, nil, envoyrls.Options{Override: []bucket.RuleOption{bucket.WithFailurePolicy(9)}})
	for _, says := range []string{"envoyrls: limiter is nil", "source is nil", "invalid Override: ", "failure policy 9"} {
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("New() = %v, want an error containing %q", err, says)
		}
	}
}

// If the owner is silent, the failure policy decides.
func TestFailurePolicy(t *testing.T) {
	for policy, want := range map[bucket.Decision]string{
		{Allowed: true, Degraded: true, Remaining: 3, Limit: bucket.Limit{Count: 3, Per: time.Minute}}: "OK: OK 3",
		{Degraded: true, RetryAfter: time.Second}:                                                      denied,
	} {
		l := newRecorder(t)
		l.take = func(string, int64) (bucket.Decision, error) { return policy, nil }
		expect(t, service(t, l, config(t, simple), envoyrls.Options{}), request("d", "a=1"), want)
	}
}
