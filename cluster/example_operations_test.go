package cluster_test

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A request to a language model reserves an estimate, and pays for the tokens that the answer had.
func ExampleNode_Settle() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{}) // standalone; see Example for several replicas
	if err != nil {
		panic(err)
	}
	defer node.Close()
	perUser := bucket.MustRule("model tokens", "10000/hour")

	d, err := node.Take(ctx, perUser, "alice", 1000) // the estimate
	if err != nil || !d.Allowed {
		panic("not now")
	}
	fmt.Println("reserved, left:", d.Remaining)
	answerTokens := int64(1800)
	d, err = node.Settle(ctx, d.Receipt, answerTokens)
	fmt.Println("settled, left:", d.Remaining, err)
	// Output:
	// reserved, left: 9000
	// settled, left: 8200 <nil>
}

// All replicas together send at most 50 mails a second to a provider. A mail that gets no turn,
// as when a daily quota is used up, goes back into the queue.
func ExampleNode_Wait() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	send := func(string) error { return nil }                   // for example, smtp.SendMail
	requeue := func(string, time.Duration) error { return nil } // your job queue, with a delay

	provider := bucket.MustRule("provider", "50/second burst 1")
	deliver := func(mail string) error {
		if d, err := node.Wait(ctx, provider, "smtp.example.com", 1); err != nil {
			return requeue(mail, min(max(d.RetryAfter, time.Minute), time.Hour))
		}
		return send(mail)
	}
	began := time.Now()
	for range 6 {
		if err := deliver("Hello"); err != nil {
			panic(err)
		}
	}
	fmt.Println("at least 100 ms:", time.Since(began) >= 100*time.Millisecond)
	// Output: at least 100 ms: true
}

// An export sends as many rows as the quota allows.
func ExampleNode_TakeAtMost() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	rows := bucket.MustRule("rows", "1000/day calendar")

	for range 3 {
		d, err := node.TakeAtMost(ctx, rows, "alice", 600)
		if err != nil {
			panic(err)
		}
		fmt.Println(d.Allowed, d.Receipt.Tokens())
	}
	// Output:
	// true 600
	// true 400
	// false 0
}

// A filter for abuse denies an address everywhere for an hour. Lifting the ban keeps the usage.
func ExampleNode_Block() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	api := bucket.MustRule("api", "1000/day fixed")
	if _, err := node.Take(ctx, api, "203.0.113.7", 900); err != nil {
		panic(err)
	}

	if err := node.Block(ctx, api, "203.0.113.7", time.Hour); err != nil {
		panic(err)
	}
	d, err := node.Take(ctx, api, "203.0.113.7", 1)
	fmt.Println(d.Allowed, d.RetryAfter.Round(time.Minute), err)

	err = node.Unblock(ctx, api, "203.0.113.7")
	if err != nil {
		panic(err)
	}
	d, err = node.Take(ctx, api, "203.0.113.7", 1)
	fmt.Println(d.Allowed, d.Remaining, err)
	// Output:
	// false 1h0m0s <nil>
	// true 99 <nil>
}

// Exports leave 20 % of each user's tokens to the pages that the user opens.
func ExampleNode_Take_lowPriority() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	pages := bucket.MustRule("api", "10/minute")
	exports := pages.LowPriority(20)

	for range 9 {
		if d, _ := node.Take(ctx, exports, "alice", 1); !d.Allowed {
			fmt.Println("exports wait, left:", d.Remaining)
		}
	}
	d, _ := node.Take(ctx, pages, "alice", 1)
	fmt.Println("pages:", d.Allowed, "left:", d.Remaining)
	// Output:
	// exports wait, left: 0
	// pages: true left: 1
}

// An operator gives one customer a higher quota for three days, and ends that early.
func ExampleNode_Override() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	api := bucket.MustRule("api", "10/second; quota = 1000/month calendar")

	result, err := node.Override(ctx, cluster.Override{
		Rule: "api", Key: "acme", Change: "quota = 2000/month calendar",
		Until: time.Now().Add(3 * bucket.Day), By: "alice", Note: "Acme Inc., ticket 4711",
	})
	if err != nil {
		panic(err)
	}
	fmt.Println("on", result.Replicas, "replica:", node.InForce(api, "acme"))
	if _, err := node.EndOverride(ctx, result.ID, "alice"); err != nil {
		panic(err)
	}
	fmt.Println("afterwards:", node.InForce(api, "acme"))
	// Output:
	// on 1 replica: api: 10 per 1 second; quota = 2000 per 1 month calendar
	// afterwards: api: 10 per 1 second; quota = 1000 per 1 month calendar
}
