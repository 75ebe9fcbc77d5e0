// Package sim runs clusters of real nodes, with real gossip and real gRPC, in simulated time on the
// network of package simnet.
//
// A test can tell a story with [Run] and the methods of [Cluster], as the tests in test/cluster do. Or
// it lets the simulator look for trouble:
//
//	sim.Check(t, sim.Draw(seed))
//
// [Draw] makes a [Schedule] of overlapping faults. [Simulate] plays the schedule under load, and judges
// every key by the table of package promise. [Shrink] cuts a failing schedule down to a few events,
// and [Schedule.Test] prints it as a test. A seed always gives the same schedule. The goroutines and
// gossip have no fixed order, though, so a violation may need several runs to show again.
//
//	go test ./test/sim -run Random -seeds 200 -first 1000
//
// To add something, add a row:
//
//   - a kind of event to kinds, in events.go;
//   - a rule or an operation to workloads, in workloads.go;
//   - a setting to [Setup], and to drawSetup, world.configure and simplerSetups.
//
// The checker is in check.go. It gets its bounds from exposure.go, which says what the faults did to a key.
package sim
