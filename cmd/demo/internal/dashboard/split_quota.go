package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// The limits of the load refill within seconds, so they can't show what becomes of the counts of a
// split. A splitQuota can: it is a daily quota of which one customer uses 200 tokens before a split, 300
// on side A and 400 on side B. After the split, the page shows the cluster's merged count, which should
// be 900, or explains why it can't show a count.

// The tokens that the customer takes.
const (
	tokensBefore, tokensOnA, tokensOnB = 200, 300, 400
	allTokens                          = tokensBefore + tokensOnA + tokensOnB
)

// mergeTimeout is how long the page waits for the count to reach allTokens, once the cluster has
// settled. After that it shows the lower count.
const mergeTimeout = 5 * time.Second

type splitQuota struct {
	*Dashboard
	rule      *bucket.Rule
	customer  string
	isCharged bool   // the customer has been charged tokensBefore
	frozen    string // the last replica that was seen frozen, or ""
	hasEnded  bool   // the quota's final line is in the log; guarded by Dashboard.mu
}

// newSplitQuota returns the quota of a new customer. If the cluster has settled, it charges the customer
// tokensBefore.
func (d *Dashboard) newSplitQuota(ctx context.Context) *splitQuota {
	q := &splitQuota{Dashboard: d, rule: bucket.MustRule("split quota", "1000/day fixed"), customer: d.now().String()}
	o := q.observe()
	q.isCharged = o.unity() == settled && q.take(ctx, o.side(0), tokensBefore)
	if q.isCharged {
		// Let the charge reach the standby before the split. Otherwise only the owner's side would know
		// of it.
		time.Sleep(2 * promise.CopyDelay)
	}
	return q
}

// start runs follow in the background, and logs its result. It returns a function that cancels this
// work, which the next split calls. The caller must hold mu, both for start and for that function.
func (q *splitQuota) start() (giveUp func()) {
	ctx, cancel := context.WithCancel(q.ctx)
	q.running.Go(func() {
		last := q.follow(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		if ctx.Err() == nil {
			q.end(last)
		}
	})
	return func() {
		cancel()
		q.end("no sum to show: the next split began before the counts were added up")
	}
}

// follow charges the quota on both sides of the split, and waits for the sides to merge. It returns a
// line for the log with the merged count, or with the reason why there is no count. It ends early if ctx
// ends.
func (q *splitQuota) follow(ctx context.Context) string {
	if !q.isCharged {
		return "no sum to show: the replicas were still changing when the split began; end it, and split again once they have settled"
	}
	q.tell(ctx, "a customer with 1000/day has used %d, and will use more once each side decides on its own", tokensBefore)
	apart := q.await(ctx, func(o observation) bool {
		return !o.isSplit() || o.emptySide() != "" || o.sidesDecideAlone() && o.frozenReplica() == ""
	})
	switch {
	case !apart.isSplit():
		return "no sum to show: the split ended before each side decided on its own, which can take 10 s or more after a crash or a freeze"
	case apart.emptySide() != "":
		return "no sum to show: side " + apart.emptySide() + " has no replica"
	case !q.take(ctx, apart.side(0), tokensOnA) || !q.take(ctx, apart.side(1), tokensOnB):
		return "no sum to show: one side had no replica that could serve the customer"
	}
	q.tell(ctx, "a customer with 1000/day had used %d before the split, and now uses %d on side A and %d on side B", tokensBefore, tokensOnA, tokensOnB)

	q.await(ctx, func(o observation) bool { return o.unity() == settled })
	var used int64
	deadline := time.Now().Add(mergeTimeout)
	merged := q.await(ctx, func(o observation) (isKnown bool) {
		used, isKnown = q.used(ctx, o)
		return isKnown && (used == allTokens || time.Now().After(deadline))
	})
	return fmt.Sprintf("the customer with 1000/day has used %d + %d + %d, and the cluster has counted %d%s", tokensBefore, tokensOnA, tokensOnB, used, q.explainSum(used, apart, merged))
}

// explainSum returns the end of a sentence that says why used, the merged count, is below allTokens, or
// "" if it isn't. apart is an observation from during the split, and merged is one from after the split.
func (q *splitQuota) explainSum(used int64, apart, merged observation) string {
	if used >= allTokens {
		return ""
	}
	for side, tokens := range []int64{tokensOnA, tokensOnB} {
		if hasSurvivor := slices.ContainsFunc(apart.side(side), merged.has); !hasSurvivor && used <= allTokens-tokens {
			return ", because the counts of side " + sideName(side) + " were lost with its replicas"
		}
	}
	switch {
	case slices.ContainsFunc(apart.replicas, func(r replicaState) bool { return r.Killed() }):
		return ", because a replica crashed meanwhile, and Shoal adds up only what it is sure of"
	case q.frozen != "":
		// If the frozen replica was the key's owner, its standby has charged tokensBefore instead. The
		// owner may have received the same request before the split. To avoid counting that request
		// twice, the merge leaves it out.
		return ", because " + q.frozen + " was frozen meanwhile, and Shoal adds up only what it is sure of"
	}
	return ", because Shoal adds up only what it is sure of"
}

// take charges tokens at a replica of g, and reports whether they were allowed.
func (q *splitQuota) take(ctx context.Context, g group, tokens int64) bool {
	r, ok := g.anyReady()
	if !ok {
		return false
	}
	d, err := r.Node.Take(ctx, q.rule, q.customer, tokens)
	return err == nil && d.Allowed
}

func (q *splitQuota) used(ctx context.Context, o observation) (tokens int64, ok bool) {
	r, ok := group(o.replicas).anyReady()
	if !ok {
		return 0, false
	}
	usage, err := r.Node.Usage(ctx, q.rule, q.customer)
	if err != nil {
		return 0, false
	}
	return usage.Limits[0].Used, true
}

// await returns the first observation for which done is true, or the latest one when ctx ends.
func (q *splitQuota) await(ctx context.Context, done func(observation) bool) observation {
	for {
		o := q.observe()
		if done(o) {
			return o
		}
		select {
		case <-ctx.Done():
			return o
		case <-time.After(pollInterval):
		}
	}
}

// observe returns the latest observation, and notes a frozen replica.
func (q *splitQuota) observe() observation {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.frozen = cmp.Or(q.observed.frozenReplica(), q.frozen)
	return q.observed
}

// tell adds a line to the log, unless ctx has ended.
func (q *splitQuota) tell(ctx context.Context, format string, args ...any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ctx.Err() == nil {
		q.show(effect(format, args...))
	}
}

// end adds the quota's final line to the log. Later calls have no effect. The caller holds mu.
func (q *splitQuota) end(text string) {
	if !q.hasEnded {
		q.hasEnded = true
		q.show(effect("%s", text))
	}
}

// show adds a line to the log, and shows it beside the replicas. mu is held.
func (q *splitQuota) show(l line) {
	q.events.add(q.now(), l.kind, l.text)
	q.splitNews = q.events[len(q.events)-1]
}

func (g group) anyReady() (_ replicaState, ok bool) {
	i := slices.IndexFunc(g, func(r replicaState) bool { return stateOf(r) == ready })
	if i < 0 {
		return replicaState{}, false
	}
	return g[i], true
}
