package outgoing

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Transport is an http.RoundTripper that sends each request at its turn. A Transport is safe for
// concurrent use. The fields must not change after the first request.
type Transport struct {
	Limiter Limiter      // a *cluster.Node
	Rule    *bucket.Rule // such as bucket.MustRule("provider", "20/second burst 1")
	// Base sends the requests. Default: http.DefaultTransport.
	Base http.RoundTripper
	// Key returns the key under which a request is counted, for example the account at the
	// provider. Default: the host of the URL in lower case, without the port.
	Key func(*http.Request) string
	// Cost returns the cost of a request in tokens, at least 0. Default: 1.
	Cost func(*http.Request) int64
	// Pause returns the time for which the provider asks all clients to pause, or 0. A request is
	// sent again after the pause if the status is at least 400. Default: RetryAfter.
	Pause func(*http.Response) time.Duration
	// MaxPause is the longest pause. After a longer Retry-After the requests start again earlier.
	// Default: an hour.
	MaxPause time.Duration
	// MaxTries is the largest number of times that a request is sent. Default: 5.
	MaxTries int

	pauses sync.Map // see turns
}

// RoundTrip implements http.RoundTripper. If a request got no turn, the error wraps the error of the
// Limiter, for example context.DeadlineExceeded.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	turns, ctx := t.turns(r), r.Context()
	for {
		if err := turns.wait(ctx); err != nil {
			if r.Body != nil {
				_ = r.Body.Close() // every RoundTripper must close the body
			}
			return nil, err
		}
		response, err := t.base().RoundTrip(r)
		if err != nil {
			return nil, err
		}
		again := turns.pause(ctx, t.pauseOf(response), response.Status)
		if !again || response.StatusCode < http.StatusBadRequest {
			return response, nil
		}
		next := repeat(r)
		if next == nil {
			return response, nil
		}
		_ = response.Body.Close() // unread: a new connection takes less time than a slow body
		r = next
	}
}

func (t *Transport) turns(r *http.Request) *turns {
	turns := &turns{limiter: t.Limiter, pauses: &t.pauses, rule: t.Rule, tokens: 1, maxPause: t.MaxPause, maxTries: t.MaxTries}
	if t.Key != nil {
		turns.key = t.Key(r)
	} else {
		turns.key = strings.ToLower(r.URL.Hostname())
	}
	if t.Cost != nil {
		turns.tokens = t.Cost(r)
	}
	return turns
}

func (t *Transport) base() http.RoundTripper {
	if t.Base == nil {
		return http.DefaultTransport
	}
	return t.Base
}

func (t *Transport) pauseOf(r *http.Response) time.Duration {
	if t.Pause == nil {
		return RetryAfter(r)
	}
	return t.Pause(r)
}

// repeat returns a request like r with an unread body, or nil if the body can't be read again.
func repeat(r *http.Request) *http.Request {
	if r.Body == nil || r.Body == http.NoBody {
		return r
	}
	if r.GetBody == nil {
		return nil
	}
	body, err := r.GetBody()
	if err != nil {
		return nil
	}
	next := r.WithContext(r.Context()) // a copy, because a RoundTripper must not change a request
	next.Body = body
	return next
}
