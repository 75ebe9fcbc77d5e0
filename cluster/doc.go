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
//	to limit the calls that run at once          Acquire, or AcquireWait to wait for a slot
//	to hold a slot beyond this process           AcquireLease, then RenewLease and ReleaseLease
//	to wait for a turn                           Wait
//	to pace the jobs of a queue                  AdmitJob, then Wait for each call
//
// # Failures
//
// Each key is counted by one replica, its owner, and a standby keeps a copy. If the owner doesn't
// answer, the standby or the failure policy of the rule decides within [Config.RequestTimeout]. Such
// a decision is marked Degraded, and is not an error.
//
// [Node.Close] hands the counts to the other replicas, so they survive a rolling deploy. To keep
// them when all replicas stop at once, set [Config.Snapshots].
//
// In the repository, docs/production.md says how to run a cluster, docs/guarantees.md what each
// fault costs, and docs/internals/design.md how a request is decided.
package cluster
