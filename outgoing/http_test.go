package outgoing_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
)

// provider answers with the given responses in order, and repeats the last response. A provider notes
// the time and the body of each request.
type provider struct {
	answers []http.Response
	began   time.Time
	times   []time.Duration
	bodies  []string
	open    int // bodies of responses that are not closed
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
		_ = r.Body.Close()
	}
	w := p.answers[min(len(p.times), len(p.answers)-1)]
	p.times, p.bodies = append(p.times, time.Since(p.began)), append(p.bodies, string(body))
	p.open++
	w.Body = &countedBody{strings.NewReader("answer"), &p.open}
	return &w, nil
}

// countedBody subtracts 1 from a number when the body is closed.
type countedBody struct {
	io.Reader
	open *int
}

func (b *countedBody) Close() error {
	*b.open--
	return nil
}

func answer(status int, fields ...string) http.Response {
	h := http.Header{}
	for i := 0; i < len(fields); i += 2 {
		h.Add(fields[i], fields[i+1])
	}
	return http.Response{StatusCode: status, Status: http.StatusText(status), Header: h}
}

var (
	busy = answer(429, "Retry-After", "2")
	fine = answer(200)
)

// forgetful is a Limiter that loses all blocks.
type forgetful struct{ outgoing.Limiter }

func (forgetful) Block(context.Context, *bucket.Rule, string, time.Duration) error {
	return cluster.ErrNoOwner
}

// withNode runs a test in simulated time, with a standalone replica.
func withNode(t *testing.T, f func(t *testing.T, node *cluster.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		node, err := cluster.Start(t.Context(), cluster.Config{})
		if err != nil {
			t.Fatal(err)
		}
		f(t, node)
		if err := node.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// Each case sends two requests, one after the other.
func TestTransport(t *testing.T) {
	const s = time.Second
	type times = []time.Duration
	for name, tt := range map[string]struct {
		answers  []http.Response
		body     func() io.Reader
		change   func(*outgoing.Transport)
		timeout  time.Duration // of the first request
		statuses []int
		times    times // at which the provider gets requests
	}{
		"no pause":               {answers: []http.Response{fine}, statuses: []int{200, 200}, times: times{0, 0}},
		"refused twice":          {answers: []http.Response{busy, busy, fine}, statuses: []int{200, 200}, times: times{0, 2 * s, 4 * s, 4 * s}},
		"unavailable":            {answers: []http.Response{answer(503, "Retry-After", "1"), fine}, statuses: []int{200, 200}, times: times{0, s, s}},
		"refused without a time": {answers: []http.Response{answer(429), fine}, statuses: []int{429, 200}, times: times{0, 0}},
		"no tokens left":         {answers: []http.Response{answer(200, "RateLimit", `"a";r=0;t=3`), fine}, statuses: []int{200, 200}, times: times{0, 3 * s}},
		"a shorter pause later": {answers: []http.Response{answer(429, "Retry-After", "9"), answer(429, "Retry-After", "1"), fine}, statuses: []int{429, 200}, times: times{0, 9 * s, 10 * s},
			timeout: 5 * s},
		"body": {answers: []http.Response{busy, fine}, statuses: []int{200, 200}, times: times{0, 2 * s, 2 * s},
			body: func() io.Reader { return bytes.NewReader([]byte("question")) }},
		"body for one try": {answers: []http.Response{busy, fine}, statuses: []int{429, 200}, times: times{0, 2 * s},
			body: func() io.Reader { return io.MultiReader(strings.NewReader("question")) }},
		"deadline within the pause": {answers: []http.Response{busy, fine}, statuses: []int{429, 200}, times: times{0, 2 * s}, timeout: s},
		"mode shadow": {answers: []http.Response{busy, fine}, statuses: []int{200, 200}, times: times{0, 2 * s, 2 * s},
			change: func(t *outgoing.Transport) { t.Rule = bucket.MustRule("provider", "10/second; mode shadow") }},
		"a lost block": {answers: []http.Response{busy, fine}, statuses: []int{200, 200}, times: times{0, 2 * s, 2 * s},
			change: func(t *outgoing.Transport) { t.Limiter = forgetful{t.Limiter} }},
		"MaxTries": {answers: []http.Response{busy}, statuses: []int{429, 429}, times: times{0, 2 * s, 4 * s, 6 * s},
			change: func(t *outgoing.Transport) { t.MaxTries = 2 }},
		"MaxPause": {answers: []http.Response{busy, fine}, statuses: []int{200, 200}, times: times{0, s, s},
			change: func(t *outgoing.Transport) { t.MaxPause = s }},
		"Pause": {answers: []http.Response{answer(403, "X-Wait", "4s"), fine}, statuses: []int{200, 200}, times: times{0, 4 * s, 4 * s},
			change: func(t *outgoing.Transport) {
				t.Pause = func(w *http.Response) time.Duration {
					d, _ := time.ParseDuration(w.Header.Get("X-Wait"))
					return d
				}
			}},
		"Cost": {answers: []http.Response{fine}, statuses: []int{200, 200}, times: times{0, s / 2},
			change: func(t *outgoing.Transport) { t.Cost = func(*http.Request) int64 { return 5 } }},
		"Key": {answers: []http.Response{busy, fine}, statuses: []int{429, 200}, times: times{0, 0}, timeout: s,
			change: func(t *outgoing.Transport) { t.Key = func(r *http.Request) string { return r.URL.Path } }},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				p := &provider{answers: tt.answers, began: time.Now()}
				transport := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "10/second burst 5"), Base: p}
				if tt.change != nil {
					tt.change(transport)
				}
				client := &http.Client{Transport: transport, Timeout: tt.timeout}
				for i, url := range []string{"https://api.example.com/1", "https://API.example.com:443/2"} {
					var body io.Reader
					if tt.body != nil {
						body = tt.body()
					}
					w, err := client.Post(url, "text/plain", body)
					if err != nil {
						t.Fatal(err)
					}
					if text, _ := io.ReadAll(w.Body); string(text) != "answer" || w.StatusCode != tt.statuses[i] {
						t.Errorf("request %d: %s %q, want status %d", i+1, w.Status, text, tt.statuses[i])
					}
					_ = w.Body.Close()
					client.Timeout = 0
				}
				if !slices.Equal(p.times, tt.times) || p.open != 0 {
					t.Errorf("requests at %v, want %v; %d responses are not closed", p.times, tt.times, p.open)
				}
				for _, body := range p.bodies {
					if body != p.bodies[0] || (body == "") != (tt.body == nil) {
						t.Errorf("the provider got the bodies %q", p.bodies)
					}
				}
			})
		})
	}
}

// A request without a turn returns at once with the reason, and its body is closed.
func TestTransportErrors(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		once := bucket.MustRule("once", "1/minute")
		p := &provider{answers: []http.Response{fine}}
		for i, tt := range []struct {
			transport *outgoing.Transport
			err       error
			text      string
		}{
			{&outgoing.Transport{MaxTries: -1}, nil, "the field Limiter is nil; give a *cluster.Node\nthe field Rule is nil; give a rule such as bucket.MustRule(\"provider\", \"20/second burst 1\")\nthe field MaxTries is -1"},
			{&outgoing.Transport{Limiter: node, Rule: once, MaxPause: -1}, nil, "the field MaxPause is -1ns"},
			{&outgoing.Transport{Limiter: node, Rule: once, Cost: func(*http.Request) int64 { return -1 }}, nil, "Cost returned -1; give at least 0"},
			{&outgoing.Transport{Limiter: node, Rule: once, Cost: func(*http.Request) int64 { return 2 }}, cluster.ErrNever, "outgoing: no turn: "},
			{&outgoing.Transport{Limiter: node, Rule: bucket.MustRule("running", "2 concurrent")}, cluster.ErrConcurrent, ""},
			{&outgoing.Transport{Limiter: node, Rule: once}, nil, ""},
			{&outgoing.Transport{Limiter: node, Rule: once}, context.DeadlineExceeded, "outgoing: no turn: cluster: 1m0s to wait"},
		} {
			tt.transport.Base = p
			open, began := 1, time.Now()
			client := &http.Client{Transport: tt.transport, Timeout: 10 * time.Second}
			w, err := client.Post("https://api.example.com", "text/plain", &countedBody{strings.NewReader("question"), &open})
			if err == nil && tt.err == nil && tt.text == "" {
				_ = w.Body.Close()
				continue
			}
			if err == nil || !strings.Contains(err.Error(), tt.text) || tt.err != nil && !errors.Is(err, tt.err) {
				t.Errorf("case %d: %v", i, err)
			}
			var timeout interface{ Timeout() bool }
			if !errors.As(err, &timeout) || timeout.Timeout() != (tt.err == context.DeadlineExceeded) {
				t.Errorf("case %d: Timeout is wrong for %v", i, err)
			}
			if open != 0 || time.Since(began) > 0 {
				t.Errorf("case %d: the body is closed: %t, after %v", i, open == 0, time.Since(began))
			}
		}
		if len(p.times) != 1 {
			t.Errorf("the provider got %d requests, want 1", len(p.times))
		}
	})
}

// slowBody is a body that arrives after a minute.
type slowBody struct{}

func (slowBody) Read([]byte) (int, error) {
	time.Sleep(time.Minute)
	return 0, io.EOF
}

func (slowBody) Close() error { return nil }

// slowRefusals replaces the bodies of refusals.
type slowRefusals struct{ http.RoundTripper }

func (s slowRefusals) RoundTrip(r *http.Request) (*http.Response, error) {
	w, err := s.RoundTripper.RoundTrip(r)
	if w.StatusCode == http.StatusTooManyRequests {
		w.Body = slowBody{}
	}
	return w, err
}

// The next try doesn't wait for the rest of the refusal.
func TestRefusalWithASlowBody(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		p := &provider{answers: []http.Response{busy, fine}, began: time.Now()}
		client := &http.Client{Transport: &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "10/second"), Base: slowRefusals{p}}}
		w, err := client.Get("https://api.example.com")
		if err != nil {
			t.Fatal(err)
		}
		_ = w.Body.Close()
		if !slices.Equal(p.times, []time.Duration{0, 2 * time.Second}) {
			t.Errorf("requests at %v", p.times)
		}
	})
}

func TestRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // begins on 2000-01-01 at midnight UTC
		const s = time.Second
		for _, tt := range []struct {
			response http.Response
			want     time.Duration
		}{
			{answer(429, "Retry-After", "120"), 120 * s},
			{answer(429, "Retry-After", " 7 "), 7 * s},
			{answer(429, "Retry-After", "0"), s},
			{answer(503, "Retry-After", "Sat, 01 Jan 2000 00:01:00 GMT"), 60 * s},
			{answer(503, "Retry-After", "Sat, 01 Jan 2000 00:01:00 GMT", "Date", "Sat, 01 Jan 2000 00:00:50 GMT"), 10 * s},
			{answer(503, "Retry-After", "Fri, 31 Dec 1999 23:59:59 GMT"), s},
			{answer(429, "Retry-After", "99999999999999"), 9223372036 * s},
			{answer(429, "Retry-After", "-5"), 0},
			{answer(429, "Retry-After", "soon"), 0},
			{answer(429), 0},
			{answer(500, "Retry-After", "5"), 0},
			{answer(301, "Retry-After", "5"), 0},
			{answer(429, "RateLimit", `"a";r=0;t=1`), s},
			{answer(429, "Retry-After", "3", "RateLimit", `"a";r=0;t=9`), 3 * s},
			{answer(200, "RateLimit", `"a";r=0;t=1`), 0},
			{answer(200, "RateLimit", `"a";r=0;t=5`), 5 * s},
			{answer(200, "RateLimit", `"a";r=1;t=5`), 0},
			{answer(200, "RateLimit", `"a";r=0`), 0},
			{answer(200, "RateLimit", `"a";r=0;t=5, "b"; r=0 ; t=8;pk=:cHsdsRa894==:`, "RateLimit", `"c";r=2;t=90`), 8 * s},
			{answer(200, "RateLimit", `"a, \";r=0;t=5";r=4;t=6`), 0},
		} {
			if got := outgoing.RetryAfter(&tt.response); got != tt.want {
				t.Errorf("%d %v: got %v, want %v", tt.response.StatusCode, tt.response.Header, got, tt.want)
			}
		}
	})
}
