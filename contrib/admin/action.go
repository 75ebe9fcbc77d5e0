package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// result is the result of an action.
type result struct {
	Done     string    `json:",omitempty"` // a sentence for the operator
	Error    string    `json:",omitempty"`
	Decision *decision `json:",omitempty"`
	code     int       // the HTTP status, or 0 for 200
}

func (r *result) status() int {
	if r.code == 0 {
		return http.StatusOK
	}
	return r.code
}

// decision is a bucket.Decision in responses.
type decision struct {
	Allowed, Degraded, WouldDeny bool
	Limit                        string
	Remaining                    int64
	RetryAfter, ResetAfter       string
}

func failed(code int, format string, args ...any) result {
	return result{Error: fmt.Sprintf(format, args...), code: code}
}

// ruleOf returns the rule in the form, or the error as a result.
func (a *admin) ruleOf(r *http.Request) (*bucket.Rule, *result) {
	if err := r.ParseForm(); err != nil {
		fault := failed(http.StatusBadRequest, "invalid form: %v", err)
		return nil, &fault
	}
	rule := a.find(r.PostForm.Get("rule"))
	if rule == nil {
		fault := failed(http.StatusNotFound, "no rule has the name %q", r.PostForm.Get("rule"))
		return nil, &fault
	}
	return rule, nil
}

// setMode changes the mode of a rule, or of all rules if the form has the rule "".
func (a *admin) setMode(r *http.Request) result {
	rule, fault := a.ruleOf(r)
	name := "every rule"
	if rule != nil {
		name = rule.Name()
	} else if all := r.PostForm["rule"]; len(all) != 1 || all[0] != "" {
		return *fault
	}
	var mode bucket.Mode
	if err := mode.UnmarshalText([]byte(r.PostForm.Get("mode"))); err != nil {
		return failed(http.StatusBadRequest, "%v", err)
	}
	if err := a.node.SetMode(rule, mode, a.options.Operator(r)); err != nil {
		return failed(http.StatusInternalServerError, "%v", err)
	}
	if rule == nil && mode == bucket.Enforce {
		return result{Done: "every rule has its own mode on all replicas"}
	}
	return result{Done: fmt.Sprintf("%s has the mode %v on all replicas", name, mode)}
}

func (a *admin) peek(r *http.Request) result {
	rule, fault := a.ruleOf(r)
	if fault != nil {
		return *fault
	}
	tokens := int64(1)
	if text := r.PostForm.Get("tokens"); text != "" {
		var err error
		if tokens, err = strconv.ParseInt(text, 10, 64); err != nil {
			return failed(http.StatusBadRequest, "tokens: %q is not a whole number", text)
		}
	}
	d, err := a.node.Peek(r.Context(), rule, r.PostForm.Get("key"), tokens)
	if err != nil {
		return nodeError(err)
	}
	return result{Done: "peeked", Decision: &decision{
		Allowed: d.Allowed, Degraded: d.Degraded, WouldDeny: d.WouldDeny,
		Limit: d.Limit.String(), Remaining: d.Remaining,
		RetryAfter: timeText(d.RetryAfter), ResetAfter: timeText(d.ResetAfter),
	}}
}

func timeText(d time.Duration) string {
	if d == bucket.Never {
		return "never"
	}
	return d.String()
}

func (a *admin) reset(r *http.Request) result {
	rule, fault := a.ruleOf(r)
	if fault != nil {
		return *fault
	}
	if err := a.node.Reset(r.Context(), rule, r.PostForm.Get("key")); err != nil {
		return nodeError(err)
	}
	return result{Done: rule.Name() + ": all buckets of the key are full"}
}

func (a *admin) block(r *http.Request) result {
	rule, fault := a.ruleOf(r)
	if fault != nil {
		return *fault
	}
	d, err := time.ParseDuration(r.PostForm.Get("time"))
	if err != nil || d < 0 {
		return failed(http.StatusBadRequest, "time: %q is not a duration such as 10m or 24h; 0 ends a block", r.PostForm.Get("time"))
	}
	if err := a.node.Block(r.Context(), rule, r.PostForm.Get("key"), d); err != nil {
		return nodeError(err)
	}
	return result{Done: fmt.Sprintf("%s: the key is blocked for %v on all replicas", rule.Name(), d)}
}

// nodeError returns the result for an error of the node: a mistake in the request, or an
// unreachable owner.
func nodeError(err error) result {
	for _, trouble := range []error{cluster.ErrNoOwner, cluster.ErrNoMemory, cluster.ErrClosed, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, trouble) {
			return failed(http.StatusBadGateway, "%v", err)
		}
	}
	return failed(http.StatusBadRequest, "%v", err)
}
