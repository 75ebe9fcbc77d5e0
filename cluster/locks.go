package cluster

// Lock order. A goroutine that holds a lock may take only locks further down this list.
//
//	 1. Node.viewMu                    held while package ownership receives a view
//	 2. ownership.Ownership.mu         all partitions
//	 3. slots.Table.mu                 running and waiting requests
//	 4. transport.pairAnswers.mu       one requester's cached answers; held during a decision
//	 5. ownership.chargeQueue.mu       held while deciding from a copy
//	 6. store.copyBuffers.mu           the buffers for copies
//	 7. transport.Peer.mu, membership.Membership.mu, membership.memberTable.mu; one at a time
//	 8. clock.Timeline.mu              see below
//	 9. store.shard.mu                 buckets; one shard at a time
//	10. store.specTable.mu             the limits of the buckets
//
// After a step of the wall clock, Node.now takes lock 8 and then each shard's lock. So never read
// the clock while holding locks 8 to 10.
//
// All other locks, such as lifecycle.mu, slack.shard.mu, overrides.Table.mu and
// transport.AnswerCache.mu, come last: their holders take none of the locks above, and don't call
// Node.now.
//
// Logging takes only locks of this last group, and never blocks: the user's handler runs in its own
// goroutine (package logqueue).
