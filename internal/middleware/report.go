package middleware

import (
	"context"
	"log/slog"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

// A request can have many decisions. But a span, FromContext, the answer of the JSON API and Envoy's headers
// each show only one. This file selects that decision.

// Report is a decision about a request, with its rule and key.
type Report struct {
	Rule     *bucket.Rule
	Key      string // may be a credential
	Decision *bucket.Decision
}

// standing ranks decisions by how near they are to a denial. A lower value is nearer.
type standing int

const (
	hasDenied standing = iota
	wouldDeny
	counted     // allowed, and the remaining tokens are known
	bySlack     // allowed without asking the key's owner, so the remaining tokens are unknown
	switchedOff // allowed because the rule is off, or the key is exempt
)

func standingOf(d *bucket.Decision) standing {
	switch {
	case !d.Allowed:
		return hasDenied
	case d.WouldDeny:
		return wouldDeny
	case d.BySlack:
		return bySlack
	case isSwitchedOff(d):
		return switchedOff
	}
	return counted
}

func isSwitchedOff(d *bucket.Decision) bool {
	return d.Path == bucket.PathOff || d.Path == bucket.PathExempt
}

// IsNearerToDenial reports whether r restricts its client more than other does: r has a lower standing, or
// else a longer wait, or fewer tokens left.
func (r Report) IsNearerToDenial(other Report) bool {
	own, others := standingOf(r.Decision), standingOf(other.Decision)
	if own != others {
		return own < others
	}
	if own == hasDenied || own == wouldDeny {
		return r.Decision.RetryAfter > other.Decision.RetryAfter
	}
	return ratelimitfields.RoomOf(r.Decision).IsTighter(ratelimitfields.RoomOf(other.Decision))
}

// report returns the decision of c.
func (c *Check[R]) report() Report { return Report{c.Rule, c.Key, &c.Decision} }

// NearestToDenial returns the decision that is nearest to a denial among all middlewares in ctx. A
// penalty counts only if it would deny. ok is false if no limit decided the request.
func NearestToDenial[R any](ctx context.Context) (nearest Report, ok bool) {
	return fromHandlerContext[R](ctx).nearestToDenial()
}

func (req *Request[R]) nearestToDenial() (nearest Report, ok bool) {
	for ; req != nil; req = req.outer {
		for _, c := range req.Checks {
			isIdlePenalty := c.Limit.IsPenalty && !c.Decision.WouldDeny
			if !c.Decided || isIdlePenalty {
				continue
			}
			if r := c.report(); !ok || r.IsNearerToDenial(nearest) {
				nearest, ok = r, true
			}
		}
	}
	return nearest, ok
}

// ReasonAttr returns the reason of a denial for the log. For a plain lack of tokens, the logged name of the
// limit is enough. The attribute is then empty, and slog's handlers omit it.
func ReasonAttr(d *bucket.Decision) slog.Attr {
	if d.Reason == bucket.ByLimit {
		return slog.Attr{}
	}
	return slog.String("reason", d.Reason.String())
}

// Tracer is implemented by the wrapper that otel.Trace returns. A request can need several calls of the
// limiter, and if each call set the span's attributes, the span would show the last call instead of the
// request's result. So the calls bypass the Tracer, and the frontend tells it only the result.
type Tracer interface {
	// Untraced returns the limiter that the Tracer wraps.
	Untraced() bucket.Limiter
	// TraceRequest sets the attributes of the span in ctx. r is zero if there is no decision.
	TraceRequest(ctx context.Context, r Report, waited time.Duration)
}

// SplitTracer returns the limiter inside l, and l as a Tracer. If l is no Tracer, it returns l and nil.
func SplitTracer(l bucket.Limiter) (bucket.Limiter, Tracer) {
	if tracer, ok := l.(Tracer); ok {
		return tracer.Untraced(), tracer
	}
	return l, nil
}

// admitAndTrace calls admit, and passes the result to the Tracer: the denial, or else the decision that
// NearestToDenial will return to the handler.
func (req *Request[R]) admitAndTrace() (*Denial, error) {
	began := time.Now()
	denial, err := req.admit()
	req.waited = time.Since(began)
	waited := req.waited
	for o := req.outer; o != nil; o = o.outer {
		waited += o.waited
	}
	var report Report
	switch {
	case denial != nil:
		report = req.Checks[denial.Index].report()
	case err == nil:
		report, _ = req.nearestToDenial()
	}
	req.service.tracer.TraceRequest(req.Context, report, waited)
	return denial, err
}
