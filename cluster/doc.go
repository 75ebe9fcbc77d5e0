// Package cluster is the entry point of Shoal, a distributed rate limiter. A [Node] is one replica
// of a service. Together the replicas enforce one set of limits, without a separate server.
//
//	config, err := cluster.ConfigFromEnv()
//	...
//	node, err := cluster.Start(ctx, config)
//	...
//	defer node.Close()
//
//	decision, err := node.Take(ctx, rule, "alice", 1) // rule comes from package bucket
//	if err != nil || !decision.Allowed {
//		// refuse the request; decision.RetryAfter says when to try again
//	}
//
// To limit HTTP or gRPC requests, pass the node to package httpmw or grpcmw.
//
// # Which call to use
//
//	to charge a request                          Take
//	to charge several keys, all or none          TakeAll
//	to look without a charge                     Peek for a decision, Usage for each limit
//	to give a charge back                        Refund, with its receipt
//	to charge a cost that is known afterwards    Take an estimate, then Settle its receipt
//	to charge or give back without a receipt     Adjust
//	to pace the jobs of a queue                  AdmitJob, then Wait for each call
//
// # How a request is decided
//
// Keys are hashed into 1024 partitions. Each partition has an owner, the replica that charges its
// buckets, and a standby, which keeps a copy. The first of these that applies decides a request:
//
//  1. This replica owns the partition.
//  2. The owner denied the same request a moment ago, and no penalty counts the denial.
//  3. The rule has slack, and the request fits this replica's part of it.
//  4. The owner answers. After half of [Config.RequestTimeout], the standby is asked too.
//  5. Nobody has answered, and this replica remembers the key as used up or blocked.
//  6. The failure policy of the rule decides.
//
// A decision without the owner is marked Degraded. It is not an error.
//
// # When replicas come and go
//
// Replicas find each other by gossip. When one joins or leaves, partitions move with their buckets,
// so no count is lost. When one crashes, its standbys take over, and usually lack only the last
// 100 ms. To survive a restart of all replicas at once, set [Config.Snapshots].
//
// docs/guarantees.md in the repository says what each kind of fault costs, and
// docs/internals/design.md explains the design.
package cluster
