package httpmw_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

var (
	userKey    = httpmw.Header("X-User")
	addressKey = httpmw.Header("X-Address")
)

// tester is implemented by *testing.T, *testing.B and *rapid.T.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

// newNode starts a standalone node for one test. In a synctest bubble the node has simulated time.
func newNode(t testing.TB) *cluster.Node { return setup.Node(t, cluster.Config{}) }

// remaining returns the tokens that key has left.
func remaining(t *testing.T, node *cluster.Node, rule *bucket.Rule, key string) int64 {
	t.Helper()
	d, err := node.Peek(t.Context(), rule, key, 0)
	setup.Must(t, err)
	return d.Remaining
}

// freeSlots returns the number of requests that can run in addition.
func freeSlots(t *testing.T, node *cluster.Node, rule *bucket.Rule, key string) int64 {
	t.Helper()
	release, d, err := node.Acquire(t.Context(), rule, key)
	setup.Must(t, err)
	defer release()
	if !d.Allowed {
		return 0
	}
	return d.Remaining + 1
}

// takeFunc is a Limiter that only takes.
type takeFunc func(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error)

func limiterFunc(t buckettest.T, take takeFunc) bucket.Limiter { return taker{buckettest.New(t), take} }

type taker struct {
	bucket.Limiter
	take takeFunc
}

func (l taker) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return l.take(ctx, rule, key, tokens)
}

// always returns a Limiter with the same decision for all requests.
func always(t buckettest.T, d bucket.Decision) bucket.Limiter {
	return limiterFunc(t, func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error) { return d, nil })
}

// unreachable returns a Limiter that no request may reach.
func unreachable(t *testing.T) bucket.Limiter {
	return limiterFunc(t, func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error) {
		t.Error("the limiter was called")
		return bucket.Decision{Allowed: true}, nil
	})
}

var errDown = errors.New("down")

// downNode is a node that decides nothing.
type downNode struct{ *cluster.Node }

func (downNode) Take(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error) {
	return bucket.Decision{}, errDown
}

func (downNode) TakeAll(context.Context, []bucket.Charge) (bucket.Decisions, error) {
	return nil, errDown
}

func (downNode) Acquire(context.Context, *bucket.Rule, string) (func(), bucket.Decision, error) {
	return nil, bucket.Decision{}, errDown
}

// unserved returns a handler that no request may reach.
func unserved(t *testing.T) http.Handler {
	return http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the handler was called") })
}

// silent returns a handler that answers 200 without a body.
func silent() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
}

// everybody gives all requests the same key.
var everybody = httpmw.Const("everybody")

func newRule(t tester, limits ...bucket.Limit) *bucket.Rule {
	t.Helper()
	rule, err := bucket.NewRule("rule", limits)
	if err != nil {
		t.Fatalf("NewRule: %v", err)
	}
	return rule
}

// newLimit returns a middleware with one rule.
func newLimit(l bucket.Limiter, rule *bucket.Rule, key httpmw.Key, opts ...httpmw.Option) func(http.Handler) http.Handler {
	return httpmw.New(l, key, opts...).With(rule).Wrap
}

// send calls h with a request. headers has names and values in turn.
func send(h http.Handler, method, target string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, target, nil), httptest.NewRecorder()
	for i := 0; i+1 < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	h.ServeHTTP(w, r)
	return w
}

// wantStatuses sends GET requests and compares the statuses. The last target is repeated.
func wantStatuses(t *testing.T, h http.Handler, targets []string, statuses ...int) {
	t.Helper()
	for i, status := range statuses {
		target := targets[min(i, len(targets)-1)]
		if w := send(h, "GET", target); w.Code != status {
			t.Errorf("request %d, %s: got %d, want %d", i, target, w.Code, status)
		}
	}
}

// recoverFrom sends a request, and returns the value of a panic.
func recoverFrom(h http.Handler) (p any) {
	defer func() { p = recover() }()
	send(h, "GET", "/")
	return nil
}

// byHeader is a CostFunc that reads X-Cost, and returns 1 without this header.
func byHeader(r *http.Request) (int64, error) {
	switch text := r.Header.Get("X-Cost"); text {
	case "":
		return 1, nil
	case "exempt":
		return 0, httpmw.ErrExempt
	default:
		return strconv.ParseInt(text, 10, 64)
	}
}

// logTo sends the log of a service to w.
func logTo(w io.Writer) httpmw.Option { return httpmw.Log(slog.New(slog.NewTextHandler(w, nil))) }

// login answers 401 if the password is wrong.
var login = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Password") != "right" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	fmt.Fprintln(w, "welcome")
})
