package httpapi

import (
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// The answers of the JSON API. openapi.yaml describes their fields. Times are in seconds.
type (
	decision struct {
		Allowed    bool          `json:"allowed"`
		Reason     bucket.Reason `json:"reason"`
		Limit      string        `json:"limit"`
		Remaining  *int64        `json:"remaining,omitempty"`   // unknown after a decision by slack
		RetryAfter *float64      `json:"retry_after"`           // null if no wait helps
		ResetAfter *float64      `json:"reset_after,omitempty"` // the same
		Delay      float64       `json:"delay"`
		Degraded   bool          `json:"degraded"`
	}
	usage struct {
		Limits     []limitUsage `json:"limits"`
		Penalties  []limitUsage `json:"penalties"`
		BlockedFor float64      `json:"blocked_for"`
		Shared     bool         `json:"shared"`
		Degraded   bool         `json:"degraded"`
	}
	limitUsage struct {
		Limit      string  `json:"limit"`
		Capacity   int64   `json:"capacity"`
		Used       int64   `json:"used"`
		Remaining  int64   `json:"remaining"`
		Debt       int64   `json:"debt"`
		ResetAfter float64 `json:"reset_after"`
	}
)

func (a *api) take(w http.ResponseWriter, r *http.Request) error {
	q, err := a.read(w, r, "rule", "key", "address", "cost")
	if err != nil {
		return err
	}
	if !q.hasCost {
		q.cost = 1
	}
	d, err := a.node.Take(r.Context(), q.rule, q.key, q.cost)
	if err != nil {
		return err
	}
	httpmw.SetHeaders(w.Header(), q.rule, d)
	writeJSON(w, statusOf(d), "application/json", newDecision(d))
	return nil
}

func (a *api) charge(w http.ResponseWriter, r *http.Request) error {
	q, err := a.read(w, r, "rule", "key", "address", "cost")
	if err != nil {
		return err
	}
	if !q.hasCost {
		return invalid("cost", "missing; give the tokens to charge")
	}
	d, err := a.node.Adjust(r.Context(), q.rule, q.key, q.cost)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, "application/json", newDecision(d))
	return nil
}

func (a *api) usage(w http.ResponseWriter, r *http.Request) error {
	q, err := a.read(w, r, "rule", "key", "address")
	if err != nil {
		return err
	}
	u, err := a.node.Usage(r.Context(), q.rule, q.key)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, "application/json", usage{
		Limits: newLimitUsages(u.Limits), Penalties: newLimitUsages(u.Penalties),
		BlockedFor: seconds(u.BlockedFor), Shared: u.Shared, Degraded: u.Degraded,
	})
	return nil
}

// statusOf gives no denial a status of 2xx, so that a caller who checks only the status is safe.
func statusOf(d bucket.Decision) int {
	switch {
	case d.Allowed:
		return http.StatusOK
	case d.Reason == bucket.ByPolicy:
		return http.StatusServiceUnavailable
	}
	return http.StatusTooManyRequests
}

func newDecision(d bucket.Decision) decision {
	answer := decision{Allowed: d.Allowed, Reason: d.Reason, Limit: d.Limit.String(), Delay: seconds(d.Delay), Degraded: d.Degraded}
	if !d.BySlack {
		answer.Remaining, answer.ResetAfter = &d.Remaining, new(seconds(d.ResetAfter))
	}
	if d.RetryAfter != bucket.Never {
		answer.RetryAfter = new(seconds(d.RetryAfter))
	}
	return answer
}

func newLimitUsages(limits []bucket.LimitUsage) []limitUsage {
	list := []limitUsage{} // never null
	for _, l := range limits {
		list = append(list, limitUsage{l.Limit.String(), l.Limit.Capacity(), l.Used, l.Remaining, l.Debt, seconds(l.ResetAfter)})
	}
	return list
}

// seconds rounds up to milliseconds, so that a caller who waits that long isn't early.
func seconds(d time.Duration) float64 {
	milliseconds := d / time.Millisecond
	if d%time.Millisecond > 0 {
		milliseconds++
	}
	return float64(milliseconds) / 1000
}
