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
// split. A splitQuota can: it is a daily quota that one customer uses before a split and on both
// sides. The page then shows the count that the cluster has after the split, or why it has none.

// The tokens that the customer takes.
const (
	tokensBefore, tokensOnA, tokensOnB = 200, 300, 400
	allTokens                          = tokensBefore + tokensOnA + tokensOnB
)

// mergeTimeout is how long the page waits for the whole sum, once the cluster has settled.
const mergeTimeout = 5 * time.Second

type splitQuota struct {
	*Dashboard
	rule      *bucket.Rule
	customer  string
	isCharged bool   // tokensBefore are counted
	frozen    string // the last replica that was seen frozen, or ""
	hasEnded  bool   // the log has the last line; mu guards it
}

// newSplitQuota returns the quota of a new customer. If the cluster has settled, it charges what they
// use before the split.
func (d *Dashboard) newSplitQuota(ctx context.Context) *splitQuota {
	q := &splitQuota{Dashboard: d, rule: bucket.MustRule("split quota", "1000/day fixed"), customer: d.now().String()}
	o := q.observe()
	q.isCharged = o.unity() == settled && q.take(ctx, o.side(0), tokensBefore)
	if q.isCharged {
		time.Sleep(2 * promise.CopyDelay) // or only the owner's side would know of the charge
	}
	return q
}

// start follows the quota in the background. It returns a function that gives up, for the next split.
// The caller of both holds mu.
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

// follow uses the quota on both sides, and returns its count after the split, or why there is none,
// as a line for the log. It ends early if ctx ends.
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

// explainSum returns the end of a sentence that says why tokens are missing from the sum, or "". The
// observations are from the split, and from after it.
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
		// If that was the owner, its standby has charged tokensBefore. The owner may have got the same
		// request before the split, so the merge leaves it out.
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

// tell shows a line, unless ctx has ended.
func (q *splitQuota) tell(ctx context.Context, format string, args ...any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ctx.Err() == nil {
		q.show(effect(format, args...))
	}
}

// end shows the last line, unless there is one already. mu is held.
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
