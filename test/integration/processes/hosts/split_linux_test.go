//go:build root

package hosts

import (
	"fmt"
	"slices"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// splitLimit is the capacity of the quotas in a split. No token comes back during a test.
const splitLimit = 1000

// countThroughSplit charges 200 tokens to some keys, splits the running replicas, charges 300 and
// 400 on the two sides, and heals the network. It checks that no key ends below its larger count or
// above the sum, and returns the percentage of keys that have the sum. It measures each
// count, because on a busy machine a request that is late can be charged twice.
func (l *testbed) countThroughSplit(one []*host) (percent int) {
	l.Helper()
	l.splits++
	var keys []replica.Keys
	for _, algorithm := range []string{"", "fixed", "sliding", "log", "calendar"} {
		keys = append(keys, replica.Keys{Limit: fmt.Sprintf("%d/year %s", splitLimit, algorithm), First: 100 * l.splits, Count: 40})
	}
	sides := [][]*host{one, slices.DeleteFunc(l.running(), func(h *host) bool { return slices.Contains(one, h) })}
	l.charge(l.running(), keys, 200)
	sum := l.used(l.running(), keys)
	for _, h := range sides[0] {
		h.cut(sides[1]...)
	}
	larger := make([]int64, len(sum))
	for i, side := range sides {
		before := l.used(side, keys)
		l.charge(side, keys, []int64{300, 400}[i])
		for k, after := range l.used(side, keys) {
			sum[k], larger[k] = min(splitLimit, sum[k]+after-before[k]), max(larger[k], after)
		}
	}
	l.heal()
	merged, exact := l.used(l.running(), keys), 0
	for k, used := range merged {
		if used < larger[k] || used > sum[k] {
			l.Errorf("key %d has used %d tokens, want %d to %d", k, used, larger[k], sum[k])
		}
		if used == sum[k] {
			exact++
		}
	}
	l.Logf("%d of %d keys have the sum; they have used %d to %d tokens", exact, len(merged), slices.Min(merged), slices.Max(merged))
	return 100 * exact / len(merged)
}

// addUpSplit checks that the counts of a split add up. On a busy machine, a stall is a further
// fault, which may cost some keys their sum.
func (l *testbed) addUpSplit() {
	if percent := l.countThroughSplit(l.running()[:2]); percent < 90 {
		l.Errorf("%d %% of the keys have the sum, want at least 90 %%", percent)
	}
}

// charge takes tokens from each key, through the first replica of a side.
func (l *testbed) charge(side []*host, keys []replica.Keys, tokens int64) {
	l.Helper()
	for _, k := range keys {
		l.check(child.Do(side[0].process.Process, "Charge", replica.Charge{Keys: k, Tokens: tokens}))
	}
}

// used returns the usage of all keys, once the replicas of a side are one cluster at rest.
func (l *testbed) used(side []*host, keys []replica.Keys) (used []int64) {
	l.Helper()
	l.check(replica.Await(replica.AtRest, processesOf(side)...))
	for _, k := range keys {
		ledger, err := replica.ReadLedger(side[0].process.Process, k)
		l.check(err)
		for _, left := range ledger {
			used = append(used, splitLimit-left)
		}
	}
	return used
}
