package routing

import (
	"context"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/slack"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// This file admits requests from this replica's share of a rule's slack, its allowance, and sends
// the reports that tell the owners of those charges; see package slack.

// admitBySlack admits the request if its tokens fit this replica's allowance.
func (rt *Router) admitBySlack(r *Pending, rule *bucket.Rule) (a Answer, ok bool) {
	if r.Rule.Slack == 0 || !rt.IsRunning() {
		return a, false
	}
	rt.Slack.WarnIfTooSmall(rule.Name(), r.Rule.Slack)
	r.Report = rt.Slack.Admit(&r.Request, r.AskedAt)
	if r.Report == nil {
		return a, false
	}
	return Answer{decided, store.Verdict{Allowed: true, BySlack: true, Charged: r.Tokens}, bucket.PathSlack, r.AskedAt}, true
}

// slackBatchTimeout is how long to wait for the owner to answer a batch of reports. It delays no
// request, so it can be long enough to outlast an owner's pause under a CPU limit.
const slackBatchTimeout = ChangeTimeout / 2

// SendReports sends reports to their owner as one batch. Reports that the owner doesn't decide are
// retried individually, with hedging and failover.
func (rt *Router) SendReports(ctx context.Context, owner replica.Incarnation, reports []*slack.Report) {
	asked := rt.now()
	undecided, unsent := rt.sendBatch(ctx, owner, reports, asked)
	// Retry the undecided reports concurrently. The owner may already have charged them, and it
	// recognizes a retry only among our last 2048 requests. If we retried one by one, new requests
	// would push the last reports out of its cache, and it would charge them again.
	var repeating sync.WaitGroup
	repeating.Add(len(undecided))
	for r, f := range undecided {
		repeat := func() {
			defer repeating.Done()
			f.retryReport(ctx, r)
		}
		if !rt.TryGo("repeating a report", repeat) {
			repeat() // doesn't block, because the node has stopped
		}
	}
	// Retry the unsent reports one after another; no owner can have charged them. While the owner is
	// silent, every batch ends up here, so a goroutine for each report would pile up.
	for _, r := range unsent {
		rt.newForwarder(r.Request(), asked).retryReport(ctx, r)
	}
	repeating.Wait()
}

// sendBatch sends reports to the owner, and confirms those that it decides. It returns the reports
// that were sent but not decided, each with its forwarder, and the reports that were never sent.
func (rt *Router) sendBatch(ctx context.Context, owner replica.Incarnation, reports []*slack.Report, asked clock.Instant) (undecided map[*slack.Report]forwarder, unsent []*slack.Report) {
	m := rt.member(owner)
	isElsewhere := m != nil && m.Peer != nil // false if the owner is gone, or is now this replica
	if !isElsewhere || !rt.IsRunning() {
		return nil, reports
	}
	exchanges := make([]*transport.Exchange, len(reports))
	for i, r := range reports {
		exchanges[i] = rt.exchanges.Get()
		exchanges[i].Request = r.Request()
	}
	m.Peer.SendAll(exchanges, asked.Add(rt.Lag.StretchTimeout(slackBatchTimeout)))

	undecided = map[*slack.Report]forwarder{}
	for i, ex := range exchanges {
		if ex.IsWaiting() {
			transport.Await(ctx, nil, ex, nil)
		}
		switch {
		case ex.IsDecided():
			rt.Slack.Confirm(reports[i], ex.Verdict, asked, ex.AnsweredAt)
		case ex.ID == transport.ID{}:
			unsent = append(unsent, reports[i])
		default:
			f := rt.newForwarder(ex.Request, asked)
			f.id, f.request.IsRetry = ex.ID, !ex.NotOwner
			undecided[reports[i]] = f
		}
		rt.exchanges.Put(ex)
	}
	return undecided, unsent
}

// retryReport sends a slack report to the owner and the standbys. If nobody answers, it records the
// tokens as a degraded charge.
func (f forwarder) retryReport(ctx context.Context, r *slack.Report) {
	rt := f.router
	a, err := f.retry(ctx)
	if err != nil {
		a.Verdict.Degraded = true
		if f.request.Tokens > 0 {
			rt.Ownership.RecordCharge(&f.request, f.id, f.request.Tokens, rt.now())
		}
	}
	rt.Slack.Confirm(r, a.Verdict, f.createdAt, rt.now())
}
