package cluster_test

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A service takes over the usage that its old limiter has counted. The import can be repeated.
func Example_importUsage() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()

	quota := bucket.MustRule("api", "quota = 1000/month calendar") // without the plan's other limits
	importUsage := func(customer string, used int64) error {
		usage, err := node.Usage(ctx, quota, customer)
		if err != nil {
			return err
		}
		_, err = node.Adjust(ctx, quota, customer, used-usage.Limits[0].Used)
		return err
	}

	free := bucket.MustRule("api@free", "10/minute; quota = 1000/month calendar")
	gold := bucket.MustRule("api@gold", "100/minute; quota = 100000/month calendar")
	fmt.Println(importUsage("acme", 700), importUsage("acme", 700), importUsage("globex", 50000))
	for _, c := range []struct {
		name string
		plan *bucket.Rule
	}{{"acme", free}, {"globex", gold}} {
		usage, err := node.Usage(ctx, c.plan, c.name)
		fmt.Println(usage.Limits[0].Used, usage.Limits[1].Used, err)
	}
	// Output:
	// <nil> <nil> <nil>
	// 0 700 <nil>
	// 0 50000 <nil>
}

// A customer gets one notice a month, at 80 % of the quota.
func Example_notice() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	plan := bucket.MustRule("api@free", "5000/minute; quota = 1000/month calendar")

	notices := bucket.MustRule("quota notice", "1/month calendar; policy deny")
	isDue := func(customer string) bool {
		usage, err := node.Usage(ctx, plan, customer)
		if err != nil {
			return false // the next check will tell
		}
		if quota := usage.Limits[1]; quota.Used < quota.Limit.Count*80/100 {
			return false
		}
		d, err := node.Take(ctx, notices, customer, 1)
		return err == nil && d.Allowed
	}

	for _, tokens := range []int64{799, 1, 100} {
		if _, err := node.Take(ctx, plan, "acme", tokens); err != nil {
			panic(err)
		}
		fmt.Println(isDue("acme"))
	}
	// Output:
	// false
	// true
	// false
}

// One customer has twice the quota for three days.
func Example_higherQuota() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	free := bucket.MustRule("api@free", "10/minute; quota = 1000/month calendar")

	result, err := node.Override(ctx, cluster.Override{
		Rule: "api@free", Key: "acme", Change: "quota = 2000/month calendar",
		Until: time.Now().Add(3 * bucket.Day), By: "ann", Note: "Acme, ticket 4711",
	})

	fmt.Println(result.Replicas, err)
	fmt.Println(node.InForce(free, "acme").Text())
	// Output:
	// 1 <nil>
	// 10 per 1 minute; quota = 2000 per 1 month calendar
}

// A customer has a rate of requests, and a quota of tokens that are known only afterwards.
func Example_requestsAndTokens() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	requests, quota := bucket.MustRule("requests", "60/minute"), bucket.MustRule("tokens", "1000/month calendar")
	answer := func() (tokens int64) { return 600 }

	serve := func(customer string) bool {
		if d, err := node.Peek(ctx, quota, customer, 1); err != nil || !d.Allowed {
			return false
		}
		if d, err := node.Take(ctx, requests, customer, 1); err != nil || !d.Allowed {
			return false
		}
		_, err := node.Adjust(ctx, quota, customer, answer())
		return err == nil
	}
	fmt.Println(serve("acme"), serve("acme"), serve("acme"))
	// Output: true true false
}
