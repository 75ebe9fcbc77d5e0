package outgoing_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/outgoing"
)

// provider answers with the given responses in order, and repeats the last response. A provider
// records the time and the body of each request.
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

func tryResult(status int, fields ...string) http.Response {
	h := http.Header{}
	for i := 0; i < len(fields); i += 2 {
		h.Add(fields[i], fields[i+1])
	}
	return http.Response{StatusCode: status, Status: http.StatusText(status), Header: h}
}

var (
	busy = tryResult(429, "Retry-After", "2")
	fine = tryResult(200)
)

// forgetful is a Limiter that loses all blocks.
type forgetful struct{ bucket.Limiter }

func (forgetful) Block(context.Context, *bucket.Rule, string, time.Duration) error {
	return bucket.ErrNoOwner
}

// withNode runs a test in simulated time, with a standalone replica.
func withNode(t *testing.T, f func(t *testing.T, node *cluster.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, setup.Node(t, cluster.Config{})) })
}

// Each case sends two idempotent requests, one after the other, with up to five tries for each.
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
		"unavailable":            {answers: []http.Response{tryResult(503, "Retry-After", "1"), fine}, statuses: []int{200, 200}, times: times{0, s, s}},
		"refused without a time": {answers: []http.Response{tryResult(429), fine}, statuses: []int{200, 200}, times: times{0, s, s}},
		"no tokens left":         {answers: []http.Response{tryResult(200, "RateLimit", `"a";r=0;t=3`), fine}, statuses: []int{200, 200}, times: times{0, 0}},
		"a shorter pause later": {answers: []http.Response{tryResult(429, "Retry-After", "9"), tryResult(429, "Retry-After", "1"), fine}, statuses: []int{429, 200}, times: times{0, 9 * s, 10 * s},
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
		"one try by default": {answers: []http.Response{busy}, statuses: []int{429, 429}, times: times{0, 2 * s},
			change: func(t *outgoing.Transport) { t.MaxTries = 0 }},
		"MaxTries without Pause": {answers: []http.Response{busy}, statuses: []int{429, 429}, times: times{0, 2 * s, 2 * s, 4 * s},
			change: func(t *outgoing.Transport) { t.MaxTries, t.Pause = 2, nil }},
		"MaxPause without Pause": {answers: []http.Response{busy, fine}, statuses: []int{200, 200}, times: times{0, s, s},
			change: func(t *outgoing.Transport) { t.MaxPause, t.Pause = s, nil }},
		"MaxPause": {answers: []http.Response{busy, fine}, statuses: []int{200, 200}, times: times{0, s, s},
			change: func(t *outgoing.Transport) { t.MaxPause = s }},
		"Pause": {answers: []http.Response{tryResult(403, "X-Wait", "4s"), fine}, statuses: []int{200, 200}, times: times{0, 4 * s, 4 * s},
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
				transport := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "10/second burst 5"), Base: p, MaxTries: 5, Pause: outgoing.RetryAfter}
				if tt.change != nil {
					tt.change(transport)
				}
				client := &http.Client{Transport: transport, Timeout: tt.timeout}
				for i, url := range []string{"https://api.example.com/1", "https://API.example.com:443/2"} {
					var body io.Reader
					if tt.body != nil {
						body = tt.body()
					}
					r, _ := http.NewRequest(http.MethodPut, url, body)
					w, err := client.Do(r)
					setup.Must(t, err)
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
						t.Errorf("the provider got the bodies %q, want the request's body each time", p.bodies)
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
			{&outgoing.Transport{MaxTries: -1}, nil, "Limiter is nil; set it to a *cluster.Node\nRule is nil; set it to a rule such as bucket.MustRule(\"provider\", \"20/second burst 1\")\nMaxTries is -1"},
			{&outgoing.Transport{Limiter: node, Rule: once, Timeout: -1}, nil, "Timeout is -1ns"},
			{&outgoing.Transport{Limiter: node, Rule: once, MaxPause: -1}, nil, "MaxPause is -1ns"},
			{&outgoing.Transport{Limiter: node, Rule: once, MaxPause: 60}, nil, "MaxPause is 60ns; it must be 0 for the default, or at least 1ms, and needs a unit"},
			{&outgoing.Transport{Limiter: node, Rule: once, MaxWait: 30}, nil, "MaxWait is 30ns"},
			{&outgoing.Transport{Limiter: node, Rule: once, Timeout: 5000}, nil, "Timeout is 5µs"},
			{&outgoing.Transport{Limiter: node, Rule: once, Cost: func(*http.Request) int64 { return -1 }}, nil, "Cost returned -1; it must not be negative"},
			{&outgoing.Transport{Limiter: node, Rule: once, Key: func(r *http.Request) string { return r.Header.Get("Authorization") }}, nil, "empty key; it can't see headers that Base adds"},
			{&outgoing.Transport{Limiter: node, Rule: once, Cost: func(*http.Request) int64 { return 2 }}, bucket.ErrNever, "outgoing: not sent: "},
			{&outgoing.Transport{Limiter: node, Rule: bucket.MustRule("running", "2 concurrent")}, nil, "move it to Concurrent"},
			{&outgoing.Transport{Limiter: node, Rule: once, Concurrent: once}, nil, "Concurrent is a rate"},
			{&outgoing.Transport{Limiter: node, Rule: once, Requests: once}, nil, "Rule and Requests have the same name"},
			{&outgoing.Transport{Limiter: node, Rule: once, Requests: bucket.MustRule("requests", "9/day")}, nil, "Requests requires Concurrent"},
			{&outgoing.Transport{Limiter: node, Rule: once, MaxPause: time.Millisecond}, nil, ""},
			{&outgoing.Transport{Limiter: node, Rule: once}, context.DeadlineExceeded, "outgoing: not sent: cluster: the wait would be 1m0s"},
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
				t.Errorf("case %d: Post() = %v, want an error with %q (cause: %v)", i, err, tt.text, tt.err)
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
		client := &http.Client{Transport: &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "10/second"), Base: slowRefusals{p}, MaxTries: 2}}
		w, err := client.Get("https://api.example.com")
		setup.Must(t, err)
		_ = w.Body.Close()
		if !slices.Equal(p.times, []time.Duration{0, 2 * time.Second}) {
			t.Errorf("requests at %v, want [0s 2s]", p.times)
		}
	})
}

// A request is sent again only if the user has asked for that, and only if it is safe.
func TestOnlySafeRequestsAreResent(t *testing.T) {
	refusals := []http.Response{busy, tryResult(503, "Retry-After", "1"), tryResult(429), tryResult(403, "Retry-After", "1")}
	for _, tt := range []struct {
		method, key    string
		maxTries, sent int
	}{
		{"POST", "", 0, 1}, {"GET", "", 0, 1}, {"POST", "7", 0, 1},
		{"POST", "", 3, 1}, {"PATCH", "", 3, 1}, {"PURGE", "", 3, 1},
		{"POST", "7", 3, 3}, {"GET", "", 3, 3}, {"DELETE", "", 3, 3},
	} {
		for _, refusal := range refusals {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				p := &provider{answers: []http.Response{refusal}}
				transport := &outgoing.Transport{Limiter: node, Rule: bucket.MustRule("provider", "10/second"), Base: p, MaxTries: tt.maxTries}
				r, _ := http.NewRequest(tt.method, "https://pay.example.com", strings.NewReader("100 €"))
				r.Header.Set("Idempotency-Key", tt.key)
				w, err := transport.RoundTrip(r)
				if err != nil || w.StatusCode != refusal.StatusCode || len(p.times) != tt.sent {
					t.Errorf("%+v, status %d: sent %d times: %v, %v; want that status after %d tries", tt, refusal.StatusCode, len(p.times), w, err, tt.sent)
				}
			})
		}
	}
}

// No caller hangs in a long pause: the first gets the refusal, and the others learn of the pause.
func TestLongPause(t *testing.T) {
	for _, pause := range []time.Duration{3 * time.Minute, 50 * time.Minute, 24 * time.Hour} {
		for _, losesBlocks := range []bool{false, true} {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				p := &provider{answers: []http.Response{tryResult(429, "Retry-After", fmt.Sprint(pause.Seconds())), fine}, began: time.Now()}
				newClient := func(l bucket.Limiter) *http.Client {
					return &http.Client{Transport: &outgoing.Transport{Limiter: l, Rule: bucket.MustRule("provider", "10/second"), Base: p, MaxTries: 5, Pause: outgoing.RetryAfter, MaxPause: bucket.Day}}
				}
				first, other := newClient(node), newClient(node)
				if losesBlocks {
					first = newClient(forgetful{node})
					other = first
				}
				if w, err := first.Get("https://api.example.com"); err != nil || w.StatusCode != 429 {
					t.Fatalf("Get() = %v, %v; want status 429", w, err)
				}
				_, err := other.Get("https://api.example.com")
				wait, ok := errors.AsType[*outgoing.WaitError](err)
				if !ok || !wait.Paused || wait.RetryAfter != pause || time.Since(p.began) > 0 {
					t.Errorf("pause of %v: request error = %v after %v, want an immediate WaitError with that pause", pause, err, time.Since(p.began))
				}
				time.Sleep(pause - 30*time.Second)
				if _, err := other.Get("https://api.example.com"); err != nil || !slices.Equal(p.times, []time.Duration{0, pause}) {
					t.Errorf("Get() near the end of a pause of %v = %v, with requests at %v; want nil, at 0s and at its end", pause, err, p.times)
				}
			})
		}
	}
}

// quotaTransport has a limit of each kind. Its requests have an estimate of 4,000 tokens.
func quotaTransport(node *cluster.Node, base http.RoundTripper) *outgoing.Transport {
	return &outgoing.Transport{
		Limiter: node, Base: base,
		Rule:       bucket.MustRule("tokens", "100000/day fixed"),
		Cost:       func(*http.Request) int64 { return 4000 },
		Requests:   bucket.MustRule("requests", "10/day fixed"),
		Concurrent: bucket.MustRule("calls", "1 concurrent"),
	}
}

// used returns the tokens that the key of the tests has used under a rule.
func used(t *testing.T, node *cluster.Node, rule *bucket.Rule) int64 {
	t.Helper()
	d, err := node.Peek(t.Context(), rule, "api.example.com", 0)
	setup.Must(t, err)
	return rule.Capacity() - d.Remaining
}

// Each case tries like an SDK until the answers end, and then settles 1,500 tokens, twice.
func TestTokensAndRequests(t *testing.T) {
	for name, tt := range map[string]struct {
		answers          []http.Response
		tokens, requests int64
	}{
		"accepted":              {[]http.Response{fine}, 1500, 1},
		"refused four times":    {[]http.Response{busy, busy, tryResult(429), tryResult(503, "Retry-After", "1"), fine}, 1500, 5},
		"never accepted":        {[]http.Response{busy, busy}, 0, 2},
		"accepted, none left":   {[]http.Response{tryResult(200, "RateLimit", `"a";r=0;t=3`)}, 1500, 1},
		"failed, then accepted": {[]http.Response{tryResult(504), fine}, 5500, 2},
		"failed, none left":     {[]http.Response{tryResult(500, "X-RateLimit-Remaining", "0", "X-RateLimit-Reset", "30")}, 0, 1},
		"overloaded":            {[]http.Response{tryResult(529, "Retry-After", "1")}, 0, 1},
		"no turn as a request":  {slices.Repeat([]http.Response{busy}, 12), 0, 10},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				transport := quotaTransport(node, &provider{answers: tt.answers})
				ctx, cancel := context.WithCancel(t.Context())
				ctx, settle := outgoing.WithSettle(ctx)
				for range tt.answers {
					r, _ := http.NewRequestWithContext(ctx, "POST", "https://api.example.com", nil)
					if w, err := transport.RoundTrip(r); err == nil {
						_ = w.Body.Close()
					}
				}
				cancel()
				if err := errors.Join(settle(1500), settle(1500)); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Minute)
				if tokens, requests := used(t, node, transport.Rule), used(t, node, transport.Requests); tokens != tt.tokens || requests != tt.requests {
					t.Errorf("used %d tokens and %d requests, want %d and %d", tokens, requests, tt.tokens, tt.requests)
				}
			})
		})
	}
}

// A request holds its slot until its response has ended, in whichever way.
func TestSlotOfARequest(t *testing.T) {
	for name, end := range map[string]func(*http.Response, context.CancelFunc){
		"closed":    func(w *http.Response, _ context.CancelFunc) { _ = w.Body.Close() },
		"read":      func(w *http.Response, _ context.CancelFunc) { _, _ = io.ReadAll(w.Body) },
		"cancelled": func(_ *http.Response, cancel context.CancelFunc) { cancel() },
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, node *cluster.Node) {
				p := &provider{answers: []http.Response{fine}, began: time.Now()}
				client := &http.Client{Transport: quotaTransport(node, p)}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				r, _ := http.NewRequestWithContext(ctx, "GET", "https://api.example.com", nil)
				first, err := client.Do(r)
				setup.Must(t, err)
				time.AfterFunc(10*time.Second, func() { end(first, cancel) })
				second, err := client.Get("https://api.example.com")
				setup.Must(t, err)
				_ = second.Body.Close()
				if p.times[1].Truncate(time.Second) != 10*time.Second {
					t.Errorf("requests at %v, want the second at 10s", p.times)
				}
			})
		})
	}
}
