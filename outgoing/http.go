package outgoing

import (
	"net/http"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Transport is an http.RoundTripper that sends each request at its turn. It is safe for concurrent
// use. The fields must not change after the first request. Only Limiter and Rule are required.
type Transport struct {
	Limiter bucket.Limiter // a *cluster.Node
	Rule    *bucket.Rule   // such as bucket.MustRule("provider", "20/second burst 1")
	// Cost returns the tokens that a request takes from Rule, at least 0. A refused request gets them
	// back: after a 429, or after a 403, 503 or 529 with a pause.
	// See also WithSettle. Default: each request takes 1 token, refused or not.
	Cost func(*http.Request) int64
	// Requests limits the number of requests, if Rule counts something else. A request waits under one rule after
	// the other. So while both have a queue, costly requests can make earlier cheap ones fail, and then go out
	// in a bunch. Set Concurrent too, which keeps those queues short.
	Requests *bucket.Rule
	// Concurrent limits the requests that run at the same time, with a limit such as "10 concurrent".
	// A request runs until the body of its response is read or closed, or its context ends.
	Concurrent *bucket.Rule

	// Base sends the requests. Default: http.DefaultTransport.
	Base http.RoundTripper
	// Key returns the key under which a request is counted and paused, for example the account at
	// the provider. Default: the host of the URL in lower case, without the port.
	Key func(*http.Request) string
	// Pause returns the time for which a response asks all requests to pause, or 0. A function that
	// reads the body must replace it for the caller. Default: RetryAfter.
	Pause func(*http.Response) time.Duration

	// MaxWait is the longest wait of a request whose context has no deadline. Default: a minute.
	// No request waits for a turn that is more than an hour away.
	MaxWait time.Duration
	// MaxPause shortens longer pauses. Default: 24 hours.
	MaxPause time.Duration
	// MaxTries is the largest number of times that a request is sent. Default: 1. Leave it so below an
	// SDK that retries. A request is sent again only if all of this is true:
	//   - The provider has refused it (status 403, 429, 503 or 529), and has asked for a pause that ends in time.
	//   - Its method is idempotent (RFC 9110, section 9.2.2), or it has an Idempotency-Key or X-Idempotency-Key.
	//   - It has no body, or GetBody is set, as http.NewRequest does for bytes and strings.
	MaxTries int

	pauses pauses
}

// RoundTrip implements http.RoundTripper. If the request got no turn, the error is a *WaitError.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	c, err := t.newCall(r)
	if err != nil {
		closeBody(r)
		return nil, err
	}
	for {
		response, a, err := t.try(c, r)
		if err != nil || !c.canRetry(r.Context(), a) {
			return response, err
		}
		next, ok := repeat(r)
		if !ok {
			return response, nil
		}
		_ = response.Body.Close() // unread: a new connection takes less time than a slow body
		r = next
	}
}

// CloseIdleConnections closes the idle connections of Base, if Base can do that. http.Client calls it.
func (t *Transport) CloseIdleConnections() {
	(&http.Client{Transport: t.Base}).CloseIdleConnections()
}

// try sends a request once.
func (t *Transport) try(c *call, r *http.Request) (*http.Response, answer, error) {
	ctx := r.Context()
	release, err := c.start(ctx)
	if err != nil {
		closeBody(r)
		return nil, answer{}, err
	}
	response, err := t.base().RoundTrip(r)
	if err != nil {
		release()
		return nil, answer{}, err // the provider may have done the work, so the charge stays
	}
	a := t.answer(response)
	c.finish(ctx, a)
	if t.Concurrent != nil {
		response.Body = releaseAtEnd(ctx, response.Body, release)
	}
	return response, a, nil
}

func (t *Transport) newCall(r *http.Request) (*call, error) {
	key, cost := strings.ToLower(r.URL.Hostname()), int64(1)
	if t.Key != nil {
		key = t.Key(r)
	}
	if t.Cost != nil {
		cost = t.Cost(r)
	}
	return newCall(r.Context(), limits{
		limiter: t.Limiter, rule: t.Rule, requests: t.Requests, concurrent: t.Concurrent, hasCost: t.Cost != nil,
		maxWait: t.MaxWait, maxPause: t.MaxPause, maxTries: t.MaxTries, pauses: &t.pauses,
	}, key, cost)
}

func (t *Transport) base() http.RoundTripper {
	if t.Base == nil {
		return http.DefaultTransport
	}
	return t.Base
}

func (t *Transport) answer(r *http.Response) answer {
	pauseOf := t.Pause
	if pauseOf == nil {
		pauseOf = RetryAfter
	}
	pause := pauseOf(r)
	// Other errors may report an empty quota, too, but the provider may have done their work.
	refusedWithPause := mayBeRefusal(r) && pause > 0
	return answer{pause: pause, refused: refusedWithPause || r.StatusCode == http.StatusTooManyRequests}
}

// closeBody closes the body of a request that isn't sent, as every RoundTripper must.
func closeBody(r *http.Request) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
}

// repeat returns a request like r with an unread body, if it is safe and possible to send r again.
func repeat(r *http.Request) (next *http.Request, ok bool) {
	if !isIdempotent(r) {
		return nil, false
	}
	if r.Body == nil || r.Body == http.NoBody {
		return r, true
	}
	if r.GetBody == nil {
		return nil, false
	}
	body, err := r.GetBody()
	if err != nil {
		return nil, false
	}
	next = r.WithContext(r.Context()) // a copy, because a RoundTripper must not change a request
	next.Body = body
	return next, true
}

func isIdempotent(r *http.Request) bool {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
		return true
	}
	return r.Header.Get("Idempotency-Key") != "" || r.Header.Get("X-Idempotency-Key") != ""
}
