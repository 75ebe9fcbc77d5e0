package dashboard

import (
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
	isCharged bool // tokensBefore are counted
}

// newSplitQuota returns the quota of a new customer. If the cluster has settled, it charges what they
// use before the split.
func (d *Dashboard) newSplitQuota(ctx context.Context) splitQuota {
	q := splitQuota{Dashboard: d, rule: bucket.MustRule("split quota", "1000/day fixed"), customer: d.now().String()}
	o := d.lastObserved()
	q.isCharged = o.unity() == settled && q.take(ctx, o.side(0), tokensBefore)
	if q.isCharged {
		time.Sleep(2 * promise.CopyDelay) // or only the owner's side would know of the charge
	}
	return q
}

// follow uses the quota on both sides, and tells its count after the split, or why there is none. It
// ends early if ctx ends.
func (q splitQuota) follow(ctx context.Context) {
	if !q.isCharged {
		q.tell(ctx, "no sum to show: the replicas were still changing when the split began; end it, and split again once they have settled")
		return
	}
	q.tell(ctx, "a customer with 1000/day has used %d, and will use more once each side decides on its own", tokensBefore)
	apart := q.await(ctx, func(o observation) bool { return !o.isSplit() || o.sidesDecideAlone() })
	if !apart.isSplit() {
		q.tell(ctx, "no sum to show: the split ended before each side decided on its own, which can take 10 s or more after a crash")
		return
	}
	if !q.take(ctx, apart.side(0), tokensOnA) || !q.take(ctx, apart.side(1), tokensOnB) {
		q.tell(ctx, "no sum to show: one side had no replica that could serve the customer")
		return
	}
	q.tell(ctx, "a customer with 1000/day had used %d before the split, and now uses %d on side A and %d on side B", tokensBefore, tokensOnA, tokensOnB)

	q.await(ctx, func(o observation) bool { return o.unity() == settled })
	var used int64
	deadline := time.Now().Add(mergeTimeout)
	merged := q.await(ctx, func(o observation) (isKnown bool) {
		used, isKnown = q.used(ctx, o)
		return isKnown && (used == allTokens || time.Now().After(deadline))
	})
	q.tell(ctx, "the customer with 1000/day has used %d + %d + %d, and the cluster has counted %d%s", tokensBefore, tokensOnA, tokensOnB, used, explainSum(used, apart, merged))
}

// explainSum returns the end of a sentence that says why tokens are missing from the sum, or "". The
// observations are from the split, and from after it.
func explainSum(used int64, apart, merged observation) string {
	if used >= allTokens {
		return ""
	}
	for side, tokens := range []int64{tokensOnA, tokensOnB} {
		if hasSurvivor := slices.ContainsFunc(apart.side(side), merged.has); !hasSurvivor && used <= allTokens-tokens {
			return fmt.Sprintf(", because the counts of side %c were lost with its replicas", "AB"[side])
		}
	}
	if slices.ContainsFunc(apart.replicas, func(r replicaState) bool { return r.Killed() }) {
		return ", because a replica crashed meanwhile, and Shoal adds up only what it is sure of"
	}
	return ", because Shoal adds up only what it is sure of"
}

// take charges tokens at a replica of g, and reports whether they were allowed.
func (q splitQuota) take(ctx context.Context, g group, tokens int64) bool {
	r, ok := g.anyReady()
	if !ok {
		return false
	}
	d, err := r.Node.Take(ctx, q.rule, q.customer, tokens)
	return err == nil && d.Allowed
}

func (q splitQuota) used(ctx context.Context, o observation) (tokens int64, ok bool) {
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
func (q splitQuota) await(ctx context.Context, done func(observation) bool) observation {
	for {
		o := q.lastObserved()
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

// tell adds a line to the log, and shows it beside the replicas, unless ctx has ended.
func (q splitQuota) tell(ctx context.Context, format string, args ...any) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if l := effect(format, args...); ctx.Err() == nil {
		q.events.add(q.now(), l.kind, l.text)
		q.splitNews = l.text
	}
}

func (d *Dashboard) lastObserved() observation {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.observed
}

func (g group) anyReady() (_ replicaState, ok bool) {
	i := slices.IndexFunc(g, func(r replicaState) bool { return stateOf(r) == ready })
	if i < 0 {
		return replicaState{}, false
	}
	return g[i], true
}
