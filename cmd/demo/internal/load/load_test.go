package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// server is an HTTP server with a limit, without sockets. An answer takes a millisecond.
type server struct {
	rule *bucket.Rule
	node *cluster.Node

	mu       sync.Mutex
	urls     map[string]int
	requests int
	// override replaces the answer to request n, unless both results are zero.
	override func(n int) (status int, err error)
}

func newServer(t *testing.T, limits string) *server {
	node := setup.Node(t, cluster.Config{})
	return &server{rule: bucket.MustRule("load", limits), node: node, urls: map[string]int{}}
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(time.Millisecond)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.urls[r.URL.RequestURI()]++
	s.requests++
	if s.override != nil {
		if status, err := s.override(s.requests); err != nil {
			return nil, err
		} else if status != 0 {
			return &http.Response{StatusCode: status, Header: http.Header{}, Body: http.NoBody}, nil
		}
	}
	d, err := s.node.Take(r.Context(), s.rule, r.URL.Query().Get("key"), 1)
	w := httptest.NewRecorder()
	httpmw.SetHeaders(w.Header(), s.rule, d)
	if !d.Allowed {
		w.WriteHeader(http.StatusTooManyRequests)
	}
	fmt.Fprint(w, `{"degraded":true}`)
	return w.Result(), err
}

func config(route string, rate, keys int, d time.Duration) Config {
	return Config{Plan: loadtest.Plan{Rate: rate, Keys: keys, Duration: d}, Target: &url.URL{Scheme: "http", Host: "127.0.0.1:1"}, Route: route}
}

// send runs a load, and returns the report and the lines of progress.
func send(t *testing.T, ctx context.Context, c Config, s *server) (r report, progress string, err error) {
	t.Helper()
	c.JSON = true
	var stdout, lines bytes.Buffer
	err = run(ctx, c, &http.Client{Transport: s}, &stdout, &lines)
	if err := json.Unmarshal(stdout.Bytes(), &r); err != nil {
		t.Fatalf("Unmarshal(%q): %v", stdout.String(), err)
	}
	return r, lines.String(), err
}

func TestLimitKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, "10/second burst 20")
		r, progress, err := send(t, t.Context(), config("/x?key={key}", 200, 2, 5*time.Second), s)
		if err != nil || *r.Over != 0 || r.Limit != "10 per 1 second burst 20" {
			t.Errorf("run() = %v with %d over %q, want nil with 0 over 10 per 1 second burst 20", err, *r.Over, r.Limit)
		}
		if r.Answered != 1000 || r.Admitted < 135 || r.Admitted > 140 || r.Denied != 1000-r.Admitted || r.Degraded != 1000 || len(r.Failures) != 0 {
			t.Errorf("report = %+v, want 1000 answered and degraded, 135 to 140 admitted, and the rest denied", r)
		}
		if k := r.PerKey[1]; k.Key != "user-2" || *k.AtMost != 69 || k.Admitted > *k.AtMost || *k.Over != 0 {
			t.Errorf("PerKey[1] = %+v, want user-2 within an AtMost of 69", k)
		}
		if r.Latency.P50 < 1 || r.Latency.Max > 1.1 {
			t.Errorf("latencies %+v, want 1 ms", r.Latency)
		}
		if lines := strings.Count(progress, "\n"); lines != 4 || !strings.Contains(progress, "0 over") {
			t.Errorf("%d lines of progress:\n%s", lines, progress)
		}
		if len(s.urls) != 2 || s.urls["/x?key=user-1"] == 0 {
			t.Errorf("requested URLs = %v, want 2, including /x?key=user-1", s.urls)
		}
	})
}

func TestLimitExceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := config("/x?key={key}&limit={limit}", 100, 1, 2*time.Second)
		c.LimitText = "5/second"
		c.Limits, _ = bucket.ParseLimits(c.LimitText)
		s := newServer(t, "20/second")
		r, _, err := send(t, t.Context(), c, s)
		if want := r.Admitted - 15; !errors.Is(err, ErrOver) || *r.Over != want && *r.Over != want+1 {
			t.Errorf("run() = %v with %d of %d over, want ErrOver with %d or one more", err, *r.Over, r.Admitted, want)
		}
		if s.urls["/x?key=user-1&limit=5%2Fsecond"] != 200 {
			t.Errorf("requested URLs = %v, want 200 requests with key and limit filled in", s.urls)
		}
	})
}

func TestWindows(t *testing.T) {
	for _, tt := range []struct {
		server, limit string
		hasUnusedKeys bool
		over          int64
	}{
		{"200/minute fixed", "100/minute fixed", true, 100},
		{"200/minute sliding", "100/minute sliding", true, 100},
		{"200/minute fixed aligned", "100/minute fixed aligned", false, 100},
		{"200/minute log", "100/minute log", false, 100},
		{"100/minute fixed", "100/minute fixed", true, 0},
		{"200/minute fixed", "100/minute fixed", false, 0}, // an earlier window may have ended
	} {
		synctest.Test(t, func(t *testing.T) {
			c := config("/x?key={key}", 100, 1, 3*time.Second)
			c.Limits, _ = bucket.ParseLimits(tt.limit)
			c.HasUnusedKeys = tt.hasUnusedKeys
			r, _, _ := send(t, t.Context(), c, newServer(t, tt.server))
			if *r.Over != tt.over || tt.over > 0 && *r.PerKey[0].AtMost != 100 {
				t.Errorf("%+v: %d over, and at most %d", tt, *r.Over, *r.PerKey[0].AtMost)
			}
		})
	}
}

func TestReportAsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := config("/x?key={key}", 500, 30, time.Second)
		var out bytes.Buffer
		if err := run(t.Context(), c, &http.Client{Transport: newServer(t, "1/second")}, &out, io.Discard); err != nil {
			t.Error(err)
		}
		for _, want := range []string{"answered 500: ", "latency since the request was due: p50 1.0", "limit 1 per 1 second for each key", "and 10 more keys", "admitted over the limit: 0"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("no %q in\n%s", want, out.String())
			}
		}
	})
}

func TestFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, "10/second")
		s.override = func(n int) (int, error) {
			switch n % 4 {
			case 0:
				return 503, nil
			case 1:
				return 0, errors.New("broken")
			}
			return 0, nil
		}
		r, _, err := send(t, t.Context(), config("/", 100, 1, time.Second), s)
		if err != nil || r.Failures["status 503"] != 25 || r.Failures["broken"] != 25 || r.Answered != 100 {
			t.Errorf("run() = %v, %+v; want 100 answered, of which 25 had status 503 and 25 were broken", err, r)
		}
		s.override = func(int) (int, error) { return 500, nil }
		if _, _, err := send(t, t.Context(), config("/", 100, 1, time.Second), s); err == nil || !strings.Contains(err.Error(), "no request to http://127.0.0.1:1/ succeeded: status 500") {
			t.Errorf("run(failing server) = %v, want an error that no request succeeded", err)
		}
	})
}

func TestInterruptedLoadHasReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		r, _, err := send(t, ctx, config("/", 100, 1, time.Minute), newServer(t, "10/second"))
		if err != nil || r.Seconds > 2.1 || r.Answered != 200 || len(r.Failures) != 0 {
			t.Errorf("run() = %v, %+v; want 200 answered within 2.1 s, and no failures", err, r)
		}
	})
}

func TestUnknownLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, "10/second")
		s.override = func(int) (int, error) { return 200, nil } // without RateLimit-Policy
		r, progress, err := send(t, t.Context(), config("/", 10, 1, 2*time.Second), s)
		if !errors.Is(err, ErrUnchecked) || r.Over != nil || r.PerKey[0].AtMost != nil || !strings.Contains(progress, "unchecked") {
			t.Errorf("run() = %v, %+v with progress %q; want ErrUnchecked, no bounds, and progress marked unchecked", err, r, progress)
		}
	})
}

func TestLimitThatCannotBeChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := config("/", 10, 1, time.Second)
		err := run(t.Context(), c, &http.Client{Transport: newServer(t, "5 per day calendar")}, io.Discard, io.Discard)
		if err == nil || !strings.Contains(err.Error(), "nothing was checked: ") {
			t.Errorf("run(calendar limit) = %v, want an error that nothing was checked", err)
		}
		c.Limits, _ = bucket.ParseLimits("2 concurrent")
		if err := run(t.Context(), c, nil, io.Discard, io.Discard); err == nil {
			t.Error("a concurrency limit: no error")
		}
	})
}

func TestOtherHosts(t *testing.T) {
	c := config("/", 1, 1, time.Second)
	c.Target.Host = "192.0.2.1:80"
	if err := Run(t.Context(), c, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "192.0.2.1:80 is another host") {
		t.Error(err)
	}
	server := httptest.NewServer(http.RedirectHandler("http://192.0.2.1/", http.StatusFound))
	defer server.Close()
	if a, err := ask(t.Context(), newClient(false), server.URL); err != nil || a.status != http.StatusFound {
		t.Errorf("ask(redirecting server) = %+v, %v; want status 302", a, err)
	}
}

func TestParsePolicy(t *testing.T) {
	for header, want := range map[string]string{
		`"20 per 1 second burst 40";q=20;w=1`:         "20 per 1 second burst 40",
		`"a;b,c";q=5;w=60, "100 per 1 hour";q=1;w=1`:  "5 per 1 minute|100 per 1 hour",
		`3;w=60, 100;w=3600`:                          "3 per 1 minute|100 per 1 hour",
		`"daily" ; q=7 ; w=86400;pk=:cHsdsRa894==:`:   "7 per 1 day",
		`"2 concurrent";q=2;qu="concurrent-requests"`: "2 concurrent",
		`"x";q=2`:      "",
		`"x";q=-2;w=1`: "",
		`x`:            "",
		``:             "",
	} {
		limits, err := parsePolicy(header)
		var got []string
		for _, l := range limits {
			got = append(got, l.String())
		}
		if (err != nil) != (want == "") || err == nil && strings.Join(got, "|") != want {
			t.Errorf("%s: %q, %v; want %q", header, got, err, want)
		}
	}
}
