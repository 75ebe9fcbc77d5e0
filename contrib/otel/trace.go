package otel

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// Trace returns a Limiter that wraps l and sets these attributes on the context's span:
//
//	shoal.rule         the name of the rule
//	shoal.outcome      allowed, denied or would_deny
//	shoal.wait         the seconds that the call took, including any wait for a turn or a slot
//	shoal.path         who decided, such as local, forwarded or standby; see bucket.Path
//	shoal.owner        the replica that owns the key, if l is a *cluster.Node
//	shoal.degraded     true for a decision without the owner of the key
//	shoal.remaining    the tokens that are left
//	shoal.by_slack     true instead of shoal.remaining, if slack has admitted the request
//	shoal.retry_after  after a denial, the seconds until the request can pass
//
// A span shows its last decision. For TakeAll, a span shows the first denial, or else the last
// decision. A call that fails sets only shoal.wait. The key is never an attribute. The result is
// safe for concurrent use if l is.
func Trace(l bucket.Limiter) bucket.Limiter { return traced{l} }

type traced struct{ bucket.Limiter }

func (t traced) TakeAtMost(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	defer setWait(ctx, time.Now())
	d, err := t.Limiter.TakeAtMost(ctx, rule, key, tokens)
	t.setDecision(ctx, rule, key, &d, err)
	return d, err
}

func (t traced) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	defer setWait(ctx, time.Now())
	d, err := t.Limiter.Take(ctx, rule, key, tokens)
	t.setDecision(ctx, rule, key, &d, err)
	return d, err
}

func (t traced) Wait(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	defer setWait(ctx, time.Now())
	d, err := t.Limiter.Wait(ctx, rule, key, tokens)
	t.setDecision(ctx, rule, key, &d, err)
	return d, err
}

func (t traced) Acquire(ctx context.Context, rule *bucket.Rule, key string) (func(), bucket.Decision, error) {
	defer setWait(ctx, time.Now())
	release, d, err := t.Limiter.Acquire(ctx, rule, key)
	t.setDecision(ctx, rule, key, &d, err)
	return release, d, err
}

func (t traced) AcquireWait(ctx context.Context, rule *bucket.Rule, key string) (func(), bucket.Decision, error) {
	defer setWait(ctx, time.Now())
	release, d, err := t.Limiter.AcquireWait(ctx, rule, key)
	t.setDecision(ctx, rule, key, &d, err)
	return release, d, err
}

func (t traced) TakeAll(ctx context.Context, charges []bucket.Charge) (bucket.Decisions, error) {
	defer setWait(ctx, time.Now())
	ds, err := t.Limiter.TakeAll(ctx, charges)
	for i := range ds {
		if !ds[i].Allowed || ds[i].WouldDeny || i == len(ds)-1 {
			t.setDecision(ctx, charges[i].Rule, charges[i].Key, &ds[i], err)
			break
		}
	}
	return ds, err
}

// setWait adds the duration of a call to the span of the context.
func setWait(ctx context.Context, began time.Time) {
	if span := trace.SpanFromContext(ctx); span.IsRecording() {
		span.SetAttributes(attribute.Float64("shoal.wait", time.Since(began).Seconds()))
	}
}

// setDecision adds a decision to the span of the context.
func (t traced) setDecision(ctx context.Context, rule *bucket.Rule, key string, d *bucket.Decision, err error) {
	span := trace.SpanFromContext(ctx)
	if err != nil || !span.IsRecording() {
		return
	}
	outcome := "allowed"
	switch {
	case d.WouldDeny:
		outcome = "would_deny"
	case !d.Allowed:
		outcome = "denied"
	}
	span.SetAttributes(
		attribute.String("shoal.rule", rule.FullName()),
		attribute.String("shoal.outcome", outcome),
		attribute.Bool("shoal.degraded", d.Degraded),
	)
	if d.BySlack {
		span.SetAttributes(attribute.Bool("shoal.by_slack", true))
	} else {
		span.SetAttributes(attribute.Int64("shoal.remaining", d.Remaining))
	}
	if d.RetryAfter > 0 && d.RetryAfter != bucket.Never {
		span.SetAttributes(attribute.Float64("shoal.retry_after", float64(d.RetryAfter)/float64(time.Second)))
	}
	span.SetAttributes(attribute.String("shoal.path", d.Path.String()))
	if node, ok := t.Limiter.(*cluster.Node); ok {
		span.SetAttributes(attribute.String("shoal.owner", node.Locate(rule, key).Owner))
	}
}
