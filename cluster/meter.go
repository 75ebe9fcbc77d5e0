package cluster

import (
	"context"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/routing"
	"github.com/shoal-dev/shoal/cluster/internal/stats"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// meter records the decisions of a node for Metrics, Status and TopKeys. It is safe for concurrent use.
type meter struct {
	timeline       *clock.Timeline
	decisions      stats.Decisions
	topKeys        stats.TopKeys[*bucket.Rule]
	forwardLatency *stats.Histogram
	recent         recentTotals
}

// newForwardingHistogram returns the histogram for Metrics.Forwarding, with ranges around the usual
// timeout.
func newForwardingHistogram() *stats.Histogram {
	const ms = int64(time.Millisecond)
	return stats.NewHistogram(ms/10, ms/5, ms/2, ms, 2*ms, 5*ms, 10*ms, 20*ms, 50*ms, 100*ms, 250*ms, 1000*ms, 10_000*ms)
}

// decidesRequest reports whether a Take or a Peek is the call that decides a request, and so counts as a
// decision in the metrics. A middleware may make several calls for one request, and marks them with a
// backchannel.Purpose, so that the request is counted once.
func decidesRequest(ctx context.Context, op *store.Request, d *bucket.Decision) bool {
	switch backchannel.PurposeOf(ctx) {
	case backchannel.Admission:
		return true
	case backchannel.PenaltyCheck:
		return d.Reason != bucket.BySharedBucket
	case backchannel.FollowUp:
		return false
	}
	return op.Op == store.Take
}

// recordDecision records the answer that decides a request in the metrics and the top keys.
func (m *meter) recordDecision(r *request, key string, a routing.Answer, d *bucket.Decision) {
	m.countDecision(r.ruleAndKey, key, d)
	m.recordAnswer(r, key, a)
}

// countDecision counts a request as allowed or denied.
func (m *meter) countDecision(s ruleAndKey, key string, d *bucket.Decision) {
	outcome := Allowed
	switch {
	case d.WouldDeny:
		outcome = WouldDeny
	case !d.Allowed:
		outcome = Denied
	}
	m.addDecision(s.rule, s.digest, d.Path, outcome)
	if outcome != Allowed {
		m.recordTopKey(s, key, stats.Denied, 1)
	}
}

// recordAnswer records what an answer has charged, who gave it, and how long it took.
func (m *meter) recordAnswer(r *request, key string, a routing.Answer) {
	m.recordTopKey(r.ruleAndKey, key, stats.Used, a.Verdict.Charged)
	m.recent.record(a.Path, a.Time)
	hasWaited := a.Path == bucket.PathForwarded || a.Path == bucket.PathStandby || a.Path == bucket.PathPolicy
	if hasWaited {
		m.forwardLatency.Add(int64(a.Time.Sub(r.AskedAt)))
	}
}

// addDecision increments one decision counter. Paths are stored as offsets from bucket.PathLocal.
func (m *meter) addDecision(rule *bucket.Rule, key store.Digest, path bucket.Path, outcome Outcome) {
	m.decisions.Add(rule.FullName(), key, uint8(path-bucket.PathLocal), uint8(outcome))
}

// decisionCounts reads the counters of addDecision.
func (m *meter) decisionCounts() (all []DecisionCount) {
	for _, c := range m.decisions.List() {
		all = append(all, DecisionCount{c.Rule, bucket.PathLocal + bucket.Path(c.Path), Outcome(c.Outcome), c.Count})
	}
	return all
}

// recordTopKey adds used tokens or denials to a key's count in the top keys.
func (m *meter) recordTopKey(s ruleAndKey, key string, kind stats.Kind, count int64) {
	// Omit the middleware's second bucket for a client (backchannel.SpentKey), whose key means nothing to
	// users.
	if isSpentKey := s.overrideKey != s.digest; m.topKeys.Size > 0 && !isSpentKey {
		m.topKeys.Add(s.rule.Name(), kind, s.digest, stats.TopKey[*bucket.Rule]{Rule: s.rule, Key: key, Count: count}, m.timeline.Now())
	}
}
