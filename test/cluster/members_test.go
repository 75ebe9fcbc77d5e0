package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// usage says how a key is used before the members change, and how many tokens must be left
// afterwards.
type usage struct {
	rule            string
	taken, refunded int64 // tokens, each by a request of its own
	reset           bool
	left            int64
	compiled        *bucket.Rule
}

var usages = []usage{
	{rule: "100/second burst 10000", taken: 6, left: 10000}, // full again when the members change
	{rule: "10/day", taken: 6, left: 4},
	{rule: "10/day", taken: 6, refunded: 6, left: 10},
	{rule: "10/day", taken: 6, refunded: 2, left: 6},
	{rule: "10/day", taken: 10, reset: true, left: 10},
	{rule: "2400/day", taken: 400, left: 2000},
	{rule: "10/day leaky", taken: 6, refunded: 5, left: 9},
	{rule: "10/day fixed", taken: 6, refunded: 6, left: 10},
	{rule: "10/day fixed", taken: 6, refunded: 1, left: 5},
	{rule: "10/day fixed aligned", taken: 6, refunded: 6, left: 10},
	{rule: "10/month calendar", taken: 6, refunded: 5, left: 9},
	{rule: "10/day sliding", taken: 6, refunded: 6, left: 10},
	{rule: "10/day sliding", taken: 9, reset: true, left: 10},
	{rule: "10/day log", taken: 6, refunded: 6, left: 10},
	{rule: "10/day log", taken: 6, refunded: 3, left: 7},
	{rule: "20/day; 30/day fixed; 10/year log", taken: 8, refunded: 5, left: 7},
	{rule: "3/day; penalty 5/day", taken: 6, left: 0},
}

// Whatever happens to the members: a bucket loses no token, and gets no token back.
func TestBucketsOutliveTheirOwner(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		name   string
		change func(s *sim.Cluster)
	}{
		{"join", func(s *sim.Cluster) { s.Join() }},
		{"leave", func(s *sim.Cluster) { s.Leave(s.Replicas[1]) }},
		{"kill", func(s *sim.Cluster) { s.Kill(s.Replicas[1]) }},
		{"kill during a transfer", func(s *sim.Cluster) {
			s.Start(1)
			time.Sleep(150 * time.Millisecond)
			s.Kill(s.Replicas[1])
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				keys := map[string]usage{}
				var refunds []func()
				for i, u := range usages {
					u.compiled = bucket.MustRule(fmt.Sprint("rule ", i), u.rule)
					for _, owner := range s.Replicas {
						key := owner.KeyOf(u.compiled, 0)
						keys[key] = u
						refunds = append(refunds, u.take(key, s.Any()))
					}
				}
				time.Sleep(sim.CopyDelay) // so the standby has the charges before the refunds
				for _, refund := range refunds {
					refund()
				}
				time.Sleep(sim.CopyDelay)
				tt.change(s)
				s.Settle()
				for key, u := range keys {
					if left := s.Any().Left(u.compiled, key); left != u.left {
						s.Errorf("%s by %s: %d tokens left, want %d", key, u.rule, left, u.left)
					}
				}
			})
		})
	}
}

// take charges the tokens. The result is the function for the refunds and the reset.
func (u usage) take(key string, requester *sim.Replica) func() {
	var receipts []bucket.Receipt
	for range u.taken {
		receipts = append(receipts, requester.MustTake(u.compiled, key, 1).Receipt)
	}
	return func() {
		slices.Reverse(receipts) // a queue frees a turn only if none stands behind it
		for _, receipt := range receipts[:u.refunded] {
			requester.MustRefund(receipt)
		}
		if u.reset {
			requester.MustReset(u.compiled, key)
		}
	}
}
