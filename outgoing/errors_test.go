package outgoing_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
)

// A handler's call gets no turn. The error names the rule that is at fault, and MaxWait if more time
// would have helped. It never shows the key.
func TestWaitErrorLeadsToItsCause(t *testing.T) {
	const key, tooLate = "s3cr3t", "MaxWait and the deadline allow a wait of 3s"
	for name, tt := range map[string]struct {
		tokens, requests, slots string
		isPaused                bool
		rule                    string
		err                     error
	}{
		"late tokens":  {"1/minute", "9/second", "9 concurrent", false, "tokens", context.DeadlineExceeded},
		"a late turn":  {"9/second", "1/minute", "9 concurrent", false, "requests", context.DeadlineExceeded},
		"a late slot":  {"9/second", "9/second", "1 concurrent", false, "slots", context.DeadlineExceeded},
		"a long pause": {"9/second", "9/second", "9 concurrent", true, "requests", context.DeadlineExceeded},
		"no tokens":    {"0/second", "9/second", "9 concurrent", false, "tokens", bucket.ErrNever},
		"no turns":     {"9/second", "0/second", "9 concurrent", false, "requests", bucket.ErrNever},
		"no slots":     {"9/second", "9/second", "0 concurrent", false, "slots", bucket.ErrNever},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				transport := &outgoing.Transport{
					Limiter: node, Key: func(*http.Request) string { return key }, Pause: outgoing.RetryAfter,
					Rule:       bucket.MustRule("tokens", tt.tokens),
					Requests:   bucket.MustRule("requests", tt.requests),
					Concurrent: bucket.MustRule("slots", tt.slots),
				}
				answer := fine
				if tt.isPaused {
					answer = tryResult(429, "Retry-After", "60")
				}
				transport.Base = answering(answer, io.NopCloser(strings.NewReader("an answer")))
				if first, err := get(t.Context(), transport); err == nil {
					defer first.Body.Close() // it holds its slot until then
				}

				_, err := get(context.WithValue(t.Context(), http.ServerContextKey, &http.Server{}), transport)
				noTurn, ok := errors.AsType[*outgoing.WaitError](err)
				if !ok || !errors.Is(err, tt.err) || noTurn.Paused != tt.isPaused {
					t.Fatalf("RoundTrip() = %v, want a WaitError with %v", err, tt.err)
				}
				if tt.err == bucket.ErrNever && noTurn.Err != bucket.ErrNever {
					t.Errorf("Err = %#v, want the limiter's own error", noTurn.Err)
				}
				text := err.Error()
				if !strings.Contains(text, `(rule "`+tt.rule+`"`) || strings.Count(text, `rule "`) != 1 || strings.Contains(text, key) {
					t.Errorf("the error is %q; want the rule %q once, and no key", text, tt.rule)
				}
				if strings.Contains(text, tooLate) != noTurn.Timeout() {
					t.Errorf("the error is %q; want %q only after a timeout", text, tooLate)
				}
			})
		})
	}
}

// A call waits for a slot, and then gets no turn, although that alone would have come in time.
func TestWaitErrorShowsTheTimeThatHadPassed(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		transport := &outgoing.Transport{
			Limiter: node, MaxWait: 25 * time.Second,
			Rule: bucket.MustRule("provider", "2/minute burst 1"), Concurrent: bucket.MustRule("calls", "1 concurrent"),
		}
		call := post(transport, 0, 0, working(15*time.Second))
		go call(t.Context())
		time.Sleep(time.Second)
		err := call(t.Context())
		for _, want := range []string{"the wait would be 15s", "allow a wait of 25s", "14s had passed"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the error is %q, want %q in it", err, want)
			}
		}
	})
}
