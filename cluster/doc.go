// Package cluster is Shoal's entry point. A [Node] is one replica of a service. All
// replicas together enforce one set of limits, without a cache server.
//
//	node, err := cluster.Start(ctx, cluster.Config{Bind: "127.0.0.1:7946", Seeds: seeds})
//	...
//	decision, err := node.Take(ctx, rule, "alice", 1)
//	if !decision.Allowed {
//		// deny the request; decision.RetryAfter says when to try again
//	}
//
// # How a request is decided
//
// The keys are divided into 4096 partitions. Each partition has one owner among the
// replicas, and only the owner charges its buckets. Take in the file take.go shows the
// whole path: the owner decides; a denial that the owner gave lately is repeated;
// if the owner is silent for half of the time, the standby is asked too;
// otherwise the failure policy of the rule decides. So a caller has an answer by its deadline
// in every case.
//
// # How replicas agree
//
//   - internal/membership: replicas find each other by gossip. Each change gives a new
//     view, which is immutable.
//   - package ring: a pure function of the view assigns partitions to replicas.
//   - internal/ownership: ownership moves to the assigned replica with all buckets. The
//     standby receives a copy of every change within 100 ms. Charges that a replica admitted
//     without the owner are reported and charged afterwards.
//   - internal/snapshots: if Config.Snapshots is set, each owner also saves its buckets, for a
//     restart of all replicas.
//   - package transport: requests to one peer share frames on one stream.
//
// # Terms
//
// An asker is the replica whose caller waits. An owner decides for a partition. A standby
// keeps a copy of a partition and owns the partition next if the owner fails. An
// incarnation is one run of a replica. A report tells the owner about charges that were
// admitted without the owner. A decision without the owner is Degraded.
package cluster
