package cluster

// The order of the locks. A goroutine that holds a lock may take only locks further down.
//
//	 1. Node.viewMu                    while a view is passed on
//	 2. ownership.Ownership.mu         all partitions
//	 3. slots.Table.mu                 running and waiting requests
//	 4. transport.pairAnswers.mu       the remembered answers to one asker; held during a decision
//	 5. ownership.charges.mu           held during a decision by a copy
//	 6. store.changeCopies.mu          the buffers for copies
//	 7. transport.Peer.mu, membership.Membership.mu, membership.memberTable.mu; one at a time
//	 8. clock.Timeline.mu              see below
//	 9. store.shard.mu                 buckets; one shard at a time
//	10. store.specs.mu                 the limits of the buckets
//
// Node.now may take 8 and then each shard, after a step of the wall clock. So never read the clock
// under 8 to 10.
//
// All other locks, such as lifecycle.mu, slack.shard.mu, overrides.Table.mu and
// transport.AnswerCache.mu, come last: their holders take none of the locks above, and don't call
// Node.now.
//
// Logging takes only the last locks, and never waits: the user's handler runs in a goroutine of its
// own (log_queue.go).
