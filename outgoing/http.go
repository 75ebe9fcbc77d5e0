package outgoing

import (
	"fmt"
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
	// Cost returns the tokens that a request takes from Rule, at least 0. They come back if the
	// provider refuses the request, or answers with status 401, 402, 403, 413, 503 or 529. See also
	// WithSettle. Default: each request that reaches the provider takes 1 token, refused or not.
	Cost func(*http.Request) int64
	// Requests limits the number of requests, if Rule counts something else. It requires
	// Concurrent, which bounds the requests that have their tokens and still wait for their turn.
	Requests *bucket.Rule
	// Concurrent limits the requests that run at the same time, with a limit such as "10
	// concurrent". A request runs until the body of its response is read or closed, or its context
	// ends.
	Concurrent *bucket.Rule

	// Base sends the requests. Default: http.DefaultTransport.
	Base http.RoundTripper
	// Key returns the key under which a request is counted and paused, for example the account at
	// the provider. Default: the host of the URL in lower case, without the port.
	Key func(*http.Request) string
	// Group returns the requests that pause together while the provider refuses only a few; see
	// Pauses in the package's documentation. Return the user for whom a request is sent, if you
	// know it. Default: the method, the URL and the length of the body, which finds repetitions.
	Group func(*http.Request) string
	// Pause returns the time for which a refusal asks all requests to pause, or 0. A function that
	// reads the body must replace it for the caller. Default: RetryAfter.
	Pause func(*http.Response) time.Duration

	// MaxWait is the longest time that a request waits, in all queues together. It also never waits
	// for more than half of the time to its deadline, or for a turn that is over an hour away.
	// Default: 3 seconds if its context comes from a handler of net/http or gRPC, whose client may
	// hang up, or half a second while most of them do; otherwise 2 minutes if it has no deadline.
	MaxWait time.Duration
	// MaxPause is the time after which one request tests a longer pause. Default: a minute; but
	// with Cost, a pause of over an hour is first tested after a second, as it may concern one
	// prompt.
	MaxPause time.Duration
	// MaxTries is the largest number of times that a request is sent. Default: 1. Leave it so below
	// an SDK that retries. A request is sent again only if all of this is true:
	//   - The provider has refused it, and has asked for a pause that ends in time.
	//   - Its method is idempotent (RFC 9110, section 9.2.2), or it has an Idempotency-Key or X-Idempotency-Key.
	//   - It has no body, or GetBody is set, as http.NewRequest does for bytes and strings.
	MaxTries int

	pauses   pauses
	patience patience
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

// CloseIdleConnections closes the idle connections of Base, if Base can do that. http.Client calls
// it.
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
	var trace connectionTrace
	response, err := t.base().RoundTrip(trace.attach(r))
	if err != nil {
		a := answer{outcome: trace.outcome(err)}
		c.finish(ctx, a)
		release()
		return nil, a, err
	}
	a := t.answer(response)
	c.finish(ctx, a)
	if t.Concurrent != nil {
		response.Body = releaseAtEnd(ctx, response.Body, release)
	} else {
		release()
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
		maxWait: t.MaxWait, maxPause: t.MaxPause, maxTries: t.MaxTries, pauses: &t.pauses, patience: &t.patience,
	}, key, t.group(r), cost)
}

func (t *Transport) group(r *http.Request) string {
	if t.Group != nil {
		return t.Group(r)
	}
	return fmt.Sprintf("%s %s %d", r.Method, r.URL, r.ContentLength)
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
	if mayBeRefusal(r) || isRejection(r) {
		return answer{outcome: turnedAway, pause: pause}
	}
	return answer{outcome: served, pause: pause}
}

// isRejection reports whether a request has failed a check that comes before any work. Status 400
// isn't sure to mean that: some providers bill a prompt that their content filter rejects.
func isRejection(r *http.Response) bool {
	switch r.StatusCode {
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusRequestEntityTooLarge:
		return true
	}
	return false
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
