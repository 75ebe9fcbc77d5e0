package middleware

import (
	"context"
	"errors"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
)

// Settle replaces the charges by the true costs, when the status and the response are known. failed
// says whether the status is an error.
func (q *Request[R]) Settle(status int, failed bool, response any) {
	for i := range q.Parts {
		p := &q.Parts[i]
		if cost, known := q.trueCost(p, status, failed, response); known {
			q.settle(p, cost)
		}
	}
	q.end()
}

// ReportNoStatus logs the limits that charge by the status, after a handler has written no response.
func (q *Request[R]) ReportNoStatus() {
	for i := range q.Parts {
		if p := &q.Parts[i]; p.Limit.Statuses != nil || p.Limit.CostAfter != nil {
			q.service.report(q, "a handler has written no response, and is charged as for the status 200; if the router writes errors later, put the limit around the router", p.Rule.Name(), nil)
		}
	}
}

// ReportNoResponse logs the limits that charge by the response, for Allow of grpcmw. A panic, as in httpmw,
// would end the process.
func (q *Request[R]) ReportNoResponse() {
	for i := range q.Parts {
		if p := &q.Parts[i]; p.Limit.ByResponse() {
			q.service.report(q, "a limit charges by the response, which Allow doesn't see; use the interceptors, or leave the option out", p.Rule.Name(), nil)
		}
	}
}

// trueCost returns the cost of a request by its response; known is false if the first charge stays.
func (q *Request[R]) trueCost(p *Part[R], status int, failed bool, response any) (cost int64, known bool) {
	switch {
	case !p.Limit.ByResponse() && !q.deniedInside.Load(), !q.canSettle(p):
		return 0, false
	case p.Limit.CostByHandler && q.cost.Load() != nil:
		return *q.cost.Load(), true
	case slices.Contains(p.Limit.Statuses, status):
		return p.tokens, true
	case p.Limit.Statuses != nil || q.deniedInside.Load() && failed:
		return 0, true
	case p.Limit.CostAfter != nil:
		return max(0, p.Limit.CostAfter(status, response)), true
	}
	return 0, false
}

// canSettle reports whether p was charged tokens, or would have been.
func (q *Request[R]) canSettle(p *Part[R]) bool {
	return !p.Limit.IsPenalty && !isConcurrent(p.Rule) && !p.Decision.WouldDeny && q.service.InForce(p.Rule).Mode() != bucket.Off
}

// settle replaces the charge of p by the true cost. If the limiter doesn't answer, the charge stays.
func (q *Request[R]) settle(p *Part[R], cost int64) {
	receipt := p.State().Receipt
	if cost == receipt.Tokens() {
		return
	}
	d, err := q.service.limiter.Settle(context.WithoutCancel(q.Context), p.Rule, p.Key, receipt, cost)
	if err != nil {
		q.service.report(q, "the true cost of a request is not charged", p.Rule.Name(), err)
		return
	}
	d.Allowed = true
	p.settled = &d
}

// refund gives all charges back.
func (q *Request[R]) refund() {
	for i := range q.Parts {
		q.settle(&q.Parts[i], 0)
	}
}

// State returns the decision, or the state of the key after the true cost was charged.
func (p *Part[R]) State() *bucket.Decision {
	if p.settled != nil {
		return p.settled
	}
	return &p.Decision
}

// SetCost sets the true cost for all limits with CostByHandler around the handler with the context ctx.
func SetCost[R any](ctx context.Context, tokens int64) {
	tokens = max(0, tokens)
	q := From[R](ctx)
	isUsed := q == nil // without limits, for example in the test of a handler
	for o := q; o != nil; o = o.outer {
		o.cost.Store(&tokens)
		isUsed = isUsed || slices.ContainsFunc(o.limits, func(c Limit[R]) bool { return c.CostByHandler })
	}
	if !isUsed {
		q.service.report(ctx, "SetCost has no effect", "", errors.New("no limit has the option CostByHandler; add it to the limit that counts the cost"))
	}
}

// SettleCost charges the cost of SetCost when the handler has returned. The response may have been sent
// earlier. Without a cost the estimate counts, which LookFirst has not charged yet.
func (q *Request[R]) SettleCost() {
	cost := q.cost.Load()
	for i := range q.Parts {
		switch p := &q.Parts[i]; {
		case !p.Limit.CostByHandler || !q.canSettle(p):
		case cost != nil:
			q.settle(p, *cost)
		case p.Limit.LookFirst && !q.deniedInside.Load():
			q.settle(p, p.tokens)
		}
	}
}

// Nearest returns the part that is nearest to a denial, among all limits around the handler with the
// context ctx. The result is nil if no limit has decided the request.
func Nearest[R any](ctx context.Context) (nearest *Part[R]) {
	for q := From[R](ctx); q != nil; q = q.outer {
		for i := range q.Parts {
			if p := &q.Parts[i]; p.Decided && !p.Limit.IsPenalty && (nearest == nil || p.Decision.Remaining < nearest.Decision.Remaining) {
				nearest = p
			}
		}
	}
	return nearest
}
