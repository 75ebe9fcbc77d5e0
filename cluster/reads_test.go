package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// Two keys get the same requests under changing rules. One of the keys is also read, at random moments and
// under random rules, with every method that only reads. The decisions for the two keys must never differ.
func TestReadingAKeyChangesNoDecision(t *testing.T) {
	for name, newLimiter := range map[string]func(*testing.T) bucket.Limiter{
		"node": func(t *testing.T) bucket.Limiter { return setup.Node(t, cluster.Config{}) },
		"fake": func(t *testing.T) bucket.Limiter { return buckettest.New(t) },
	} {
		for seed := range uint64(size.Of(5, 20, 500)) {
			t.Run(fmt.Sprint(name, " with seed ", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { compareTwinKeys(t, newLimiter(t), rand.New(rand.NewPCG(seed, 0))) })
			})
		}
	}
}

func compareTwinKeys(t *testing.T, limiter bucket.Limiter, random *rand.Rand) {
	rule := randomQuotaRule(random)
	for step := range 200 {
		if random.IntN(4) == 0 {
			rule = randomQuotaRule(random)
		}
		if random.IntN(2) == 0 {
			time.Sleep(time.Duration(random.Int64N(int64(3 * time.Hour))))
		}
		for _, readUnder := range []*bucket.Rule{rule, randomQuotaRule(random)} {
			if random.IntN(2) == 0 {
				readWithEveryMethod(t.Context(), limiter, readUnder, "read", random.Int64N(60))
			}
		}
		kind, tokens := random.IntN(20), random.Int64N(60)
		got := describeRequest(t.Context(), limiter, rule, "read", kind, tokens)
		want := describeRequest(t.Context(), limiter, rule, "not read", kind, tokens)
		if got != want {
			t.Fatalf("step %d, under %q: the key that was read got\n%s, want\n%s", step, rule.Text(), got, want)
		}
	}
}

// randomQuotaRule returns one of many rules whose limits share a bucket, because name and period are equal.
func randomQuotaRule(random *rand.Rand) *bucket.Rule {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	count := pick("0", "50", "100", "100", "1000")
	algorithm := pick("", "burst 20", "leaky", "fixed", "fixed aligned", "sliding", "log", "calendar", "calendar", "calendar in Asia/Kathmandu")
	rest := pick("", "", "; 40/hour", "; penalty 3/hour fixed", "; low priority 20%", "; mode shadow")
	return bucket.MustRule("api", fmt.Sprint("quota = ", count, "/day ", algorithm, rest))
}

// readWithEveryMethod ignores all results, among them the error of Quota for a rule without a calendar limit.
func readWithEveryMethod(ctx context.Context, limiter bucket.Limiter, rule *bucket.Rule, key string, tokens int64) {
	_, _ = limiter.Peek(ctx, rule, key, tokens)
	_, _ = limiter.Usage(ctx, rule, key)
	_, _ = limiter.Quota(ctx, rule, key)
	limiter.InForce(rule, key)
	if node, ok := limiter.(*cluster.Node); ok {
		node.Locate(rule, key)
		lastWeek := time.Now().Add(-bucket.Week)
		_ = node.ImportQuota(ctx, rule, key, tokens, lastWeek) // a refused import must change nothing either
	}
}

// describeRequest makes a request of the given kind, and returns the result as a text.
func describeRequest(ctx context.Context, limiter bucket.Limiter, rule *bucket.Rule, key string, kind int, tokens int64) string {
	var d bucket.Decision
	var err error
	switch kind {
	case 0:
		err = limiter.Reset(ctx, rule, key)
	case 1:
		err = limiter.Block(ctx, rule, key, time.Hour)
	case 2, 3:
		d, err = limiter.Adjust(ctx, rule, key, -tokens)
	case 4, 5:
		d, err = limiter.TakeAtMost(ctx, rule, key, tokens)
	case 6, 7, 8:
		d, err = limiter.Take(ctx, rule, key, 1)
		if canHaveDebt := rule.Limits()[0].Algorithm != bucket.SlidingLog; d.Allowed && canHaveDebt {
			d, err = limiter.Settle(ctx, d.Receipt, 3*tokens)
		}
	default:
		d, err = limiter.Take(ctx, rule, key, tokens)
	}
	granted := d.Receipt.Tokens()
	d.Receipt = bucket.Receipt{} // it identifies the key
	return fmt.Sprintf("%+v with %d tokens, error %v", d, granted, err)
}
