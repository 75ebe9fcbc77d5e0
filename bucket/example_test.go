package bucket_test

import (
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func Example() {
	login := bucket.MustRule("login", "5/second; 100/hour", bucket.WithFailurePolicy(bucket.Deny))
	for _, limit := range login.Limits() {
		fmt.Println(limit.Count, "tokens per", limit.Per)
	}
	// Output:
	// 5 tokens per 1s
	// 100 tokens per 1h0m0s
}

func ExampleNewRule() {
	rule, err := bucket.NewRule("upload", []bucket.Limit{
		{Name: "burst", Count: 1, Per: 100 * time.Millisecond, Burst: 20},
		{Name: "daily", Count: 1000, Per: 24 * time.Hour},
	}, bucket.WithFailurePolicy(bucket.Deny))
	fmt.Println(rule, err)
	// Output:
	// upload: burst = 1 per 100ms burst 20; daily = 1000 per 1 day; policy deny <nil>
}

func ExampleParseLimits() {
	limits, err := bucket.ParseLimits("5/second; 60 per minute, 2500/3 hours")
	fmt.Println(limits, err)

	_, err = bucket.ParseLimits("5/second; 60/min")
	if parseErr, ok := errors.AsType[*bucket.ParseError](err); ok {
		fmt.Println(parseErr.Offset, parseErr.Problem)
	}
	// Output:
	// [5 per 1 second 60 per 1 minute 2500 per 3 hour] <nil>
	// 13 expected second, minute, hour, day, week, month or year, not "min"; write 60/minute
}

// A customer who signed up on the 17th has a million tokens from each 17th to the next, in local
// time.
func ExampleMustRule_billingPeriod() {
	quota := bucket.MustRule("quota", "1000000/month calendar from 17 in Europe/Berlin")
	fmt.Println(quota)
	// Output:
	// quota: 1000000 per 1 month calendar from 17 in Europe/Berlin
}

// A key that was denied 20 times in an hour is denied for the rest of the hour.
func ExampleWithPenalty() {
	rule, err := bucket.ParseRule("login", "2/second", bucket.WithPenalty(bucket.Limit{Algorithm: bucket.FixedWindow, Count: 20, Per: time.Hour}))
	fmt.Println(rule, err)
	// Output:
	// login: 2 per 1 second; penalty 20 per 1 hour fixed <nil>
}

func ExampleRule_flag() {
	var rule bucket.Rule
	flags := flag.NewFlagSet("serve", flag.ContinueOnError)
	flags.Var(&rule, "limit", "the `rule` for logins")
	err := flags.Parse([]string{"-limit", "login: 5/second; 100/hour; penalty 20/hour; policy deny"})
	fmt.Println(&rule, err)
	// Output:
	// login: 5 per 1 second; 100 per 1 hour; penalty 20 per 1 hour; policy deny <nil>
}
