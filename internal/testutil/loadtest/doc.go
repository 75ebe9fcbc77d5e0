// Package loadtest sends load and checks the result. The demo and the tests share it.
//
//	checker := loadtest.NewChecker([]loadtest.Bound{{Count: 10, Per: time.Second, Burst: 20}}, keys)
//	plan := loadtest.Plan{Rate: 100, Keys: keys, Duration: time.Minute}
//	loadtest.Run(ctx, plan, func(i int64, due time.Time) {
//		...
//		checker.Admit(key, asked, answered) // for each admitted request
//	})
//	checker.Over() // requests that were admitted over the limit
//
// [Run] is an open loop: each call begins when it is due, even if earlier calls have no answer yet.
// A load generator that waits for an answer before the next request (a closed loop) sends less
// while the system is slow. So its latencies look better than those of real users, an effect known
// as coordinated omission.
//
// [Zipf] draws keys, and [Latency] is a histogram.
package loadtest
