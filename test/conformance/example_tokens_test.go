package conformance

import (
	"context"
	"fmt"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// serveWithTokens is the recipe "Requests and tokens" of docs/quotas.md. answer does the work, and
// returns its cost.
func serveWithTokens(ctx context.Context, node *cluster.Node, rate, quota *bucket.Rule, customer string, answer func() int64) bool {
	both, err := node.TakeAll(ctx, []bucket.Charge{
		{Rule: rate, Key: customer, Tokens: 1},
		{Rule: quota, Key: customer, Tokens: 1},
	})
	if err != nil || !both.Allowed() {
		return false
	}
	_, err = node.Settle(ctx, both[1].Receipt, answer())
	return err == nil
}

// A customer has a rate of requests, and a quota of tokens that are known only afterwards. A trial
// in shadow mode shows what the quota would deny, and leaves no debt.
func Example_requestsAndTokens() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	rate, quota := bucket.MustRule("requests", "2000/minute"), bucket.MustRule("tokens", "1000000/month calendar; mode shadow")

	for range 1260 {
		serveWithTokens(ctx, node, rate, quota, "acme", func() int64 { return 4000 })
	}
	for _, d := range node.Metrics().Decisions {
		fmt.Println(d.Rule, d.Outcome, d.Count)
	}
	usage, err := node.Usage(ctx, quota, "acme")
	fmt.Println("debt:", usage.Limits[0].Debt, err)
	// Output:
	// requests allowed 1260
	// tokens allowed 250
	// tokens would_deny 1010
	// debt: 0 <nil>
}
