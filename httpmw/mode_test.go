package httpmw_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"

	"github.com/shoal-dev/shoal/bucket"
)

// In the mode Shadow every request passes without headers, so that no client slows down.
func TestShadow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, start := newNode(t), time.Now()
		for _, text := range []string{"1/minute", "0/minute", "1/minute leaky burst 2"} {
			h := newLimit(node, bucket.MustRule(text, text+"; mode shadow"), everybody)(silent())
			for range 3 {
				if w := send(h, "GET", "/"); w.Code != http.StatusOK || len(w.Header()) > 0 || time.Since(start) > 0 {
					t.Errorf("%s: GET / = %d %v after %v, want 200 at once and without headers", text, w.Code, w.Header(), time.Since(start))
				}
			}
		}
	})
}

// A change of the mode has an effect on the next request.
func TestModesChange(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("rule", "0/minute")
	h := newLimit(node, rule, everybody)(silent())
	for _, x := range []struct {
		mode    bucket.Mode
		status  int
		headers bool
	}{
		{bucket.Enforce, 429, true},
		{bucket.Off, 200, false}, // without headers
		{bucket.Shadow, 200, false},
		{bucket.Enforce, 429, true},
	} {
		setup.Must(t, operator.Change(node, rule, "mode "+x.mode.String()))
		w := send(h, "GET", "/")
		if w.Code != x.status || (w.Header().Get("RateLimit") != "") != x.headers || (w.Header().Get("RateLimit-Policy") != "") != x.headers {
			t.Errorf("mode %v: GET / = %d %v, want %d, rate limit headers: %t", x.mode, w.Code, w.Header(), x.status, x.headers)
		}
	}
}

// The fields follow the overrides.
func TestFieldsFollowOverrides(t *testing.T) {
	node, rule := newNode(t), bucket.MustRule("rule", "5/hour")
	h := newLimit(node, rule, everybody)(silent())
	setup.Must(t, operator.Change(node, rule, "9/hour"))
	if got := send(h, "GET", "/").Header(); got.Get("RateLimit-Policy") != `"9 per 1 hour";q=9;w=3600` {
		t.Errorf("header under another limit = %v, want only the policy 9 per 1 hour", got)
	}
	setup.Must(t, operator.Change(node, nil, "mode off"))
	if got := send(h, "GET", "/").Header(); len(got) > 0 {
		t.Errorf("header with all limits off = %v, want none", got)
	}
}
