package main

import (
	"context"
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// tryHandler serves /try, which decides a request under a limit that the request itself specifies.
// The parameters are in the query or in a form:
//
//	limit  the text of a rule, as in bucket.ParseRule; required
//	key    default "demo"
//	cost   in tokens, default 1; 0 charges nothing
//	ms     the duration of the request under a concurrency limit, default 500
type tryHandler struct{ node *cluster.Node }

// decision is a bucket.Decision as JSON. Times are in seconds.
type decision struct {
	Allowed    bool     `json:"allowed"`
	Limit      string   `json:"limit"` // see bucket.Decision.Limit
	Remaining  int64    `json:"remaining"`
	RetryAfter *float64 `json:"retry_after"` // null if unknown, or if no retry can succeed
	ResetAfter *float64 `json:"reset_after"` // null if unknown
	Delay      *float64 `json:"delay"`
	Degraded   bool     `json:"degraded"`
	WouldDeny  bool     `json:"would_deny"`
	Owner      string   `json:"owner"` // the replica to which the key is assigned
}

// ServeHTTP implements http.Handler.
func (t tryHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f, err := parseTry(w, r)
	if err != nil {
		writeProblem(w, http.StatusBadRequest, err.Error())
		return
	}
	release, d, err := t.decide(r.Context(), f)
	if err != nil {
		writeProblem(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	defer release()
	httpmw.SetHeaders(w.Header(), f.rule, d)
	w.Header().Set("Cache-Control", "no-store")
	status := http.StatusOK
	if !d.Allowed {
		status = http.StatusTooManyRequests
	} else if !sleep(r.Context(), f.duration) {
		return
	}
	answer := decision{
		Allowed:    d.Allowed,
		Limit:      d.Limit.String(),
		Remaining:  d.Remaining,
		RetryAfter: seconds(d.RetryAfter),
		ResetAfter: seconds(d.ResetAfter),
		Delay:      seconds(d.Delay),
		Degraded:   d.Degraded,
		WouldDeny:  d.WouldDeny,
		Owner:      t.node.Locate(f.rule, f.key).Assigned,
	}
	if d.Limit.Algorithm == bucket.Concurrent { // nobody knows when a slot will be free
		answer.RetryAfter, answer.ResetAfter = nil, nil
	}
	writeJSON(w, "application/json", status, answer)
}

// decide charges tokens, or takes a slot until release is called.
func (t tryHandler) decide(ctx context.Context, f tryForm) (release func(), d bucket.Decision, err error) {
	if _, concurrent := f.rule.Concurrent(); concurrent {
		return t.node.Acquire(ctx, f.rule, f.key)
	}
	d, err = t.node.Take(ctx, f.rule, f.key, f.cost)
	return func() {}, d, err
}

// seconds converts d to seconds, or to nil for bucket.Never. It rounds up to a millisecond, so that
// a client never retries too early.
func seconds(d time.Duration) *float64 {
	if d == bucket.Never {
		return nil
	}
	s := float64((d+time.Millisecond-1)/time.Millisecond) / 1000
	return &s
}
