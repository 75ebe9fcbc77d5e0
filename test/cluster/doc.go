// Package cluster holds the tests that tell stories of whole clusters, in simulated time. A story
// starts replicas with package sim, lets something happen, and checks the outcome itself:
//
//	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
//		rule := bucket.MustRule("api", "10/day")
//		owner, requester := s.Replicas[0], s.Replicas[1]
//		key := owner.KeyOf(rule, 0)
//		requester.MustTake(rule, key, 4)
//		s.Leave(owner)
//		s.Settle()
//		if left := requester.Left(rule, key); left != 6 {
//			s.Errorf("%d tokens are left", left)
//		}
//	})
//
// Put a new story into the file of its subject, such as leave_test.go. A schedule that the
// simulator has found belongs in test/sim instead.
package cluster
