package admin

import (
	"context"
	"slices"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/parallel"
)

// maxUsageReads is the maximum number of concurrent usage reads for one page.
const maxUsageReads = 16

// readAll calls read for 0 to n-1, and waits for the calls. They run concurrently, because each may
// ask another replica. No call begins after ctx has ended.
func readAll(ctx context.Context, n int, read func(i int)) {
	parallel.ForAtMost(maxUsageReads, n, func(i int) {
		if ctx.Err() == nil {
			read(i)
		}
	})
}

// ownUsage is like Node.Usage, but leaves out the limits under which the key shares a bucket.
func (a *admin) ownUsage(ctx context.Context, rule *bucket.Rule, key string) (bucket.Usage, error) {
	usage, err := a.node.Usage(ctx, rule, key)
	return withoutSharedLimits(usage), err
}

// withoutSharedLimits removes from a key's usage the limits that may show a shared bucket. A
// customer's per-minute bucket refills, and loses its room in a flood, while the monthly quota stays
// the customer's own.
func withoutSharedLimits(usage bucket.Usage) bucket.Usage {
	if usage.Shared {
		usage.Limits = slices.DeleteFunc(slices.Clone(usage.Limits), func(u bucket.LimitUsage) bool { return u.Shared })
	}
	return usage
}

// isUsedOrBlocked reports whether a key has used tokens, or is blocked.
func isUsedOrBlocked(u bucket.Usage) bool { return u.BlockedFor > 0 || hasUsedTokens(u) }

func hasUsedTokens(u bucket.Usage) bool {
	isUsed := func(l bucket.LimitUsage) bool { return l.Used > 0 }
	return slices.ContainsFunc(slices.Concat(u.Limits, u.Penalties), isUsed)
}
