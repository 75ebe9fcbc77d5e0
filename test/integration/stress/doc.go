// Package stress looks for faults that need a moving clock: a time that is read before a lock, and
// is out of date behind it. Many goroutines make all public calls under limits of milliseconds,
// while replicas join and leave. The same load runs on real nodes with the real clock, and in
// simulated time with a clock that ticks at each reading:
//
//	go test -C test/integration ./stress -v -run RealClock -calls 5000000
//	go test -C test/integration ./stress -v -run TickingClock
//
// The tests check states, not speed: every call returns, nothing panics or leaks, no slot or window
// is over its limit, quotas have counted exactly the costs of their requests, and all is free at the
// end. Package bugs shows that they can fail.
package stress
