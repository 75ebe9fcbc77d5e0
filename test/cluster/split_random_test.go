package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
	"github.com/shoal-dev/shoal/test/simnet"
)

// Replicas crash and join during splits, while keys are charged, refunded, settled and reset on
// both sides. No merge raises a key above its true usage, its count on either side, and its count in
// the last snapshot of a crashed replica. No request is in flight during a fault.
func TestRandomSplitsInventNothing(t *testing.T) {
	sim.Long(t)
	seeds := []uint64{0, 19} // in the latter, a crash follows a reset and the merge of a snapshot
	for seed := range size.Of[uint64](0, 0, 30) {
		seeds = append(seeds, 20+seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				r := newRandomSplit(s, seed)
				for range 2 {
					r.play()
				}
			})
		})
	}
}

type randomSplit struct {
	*sim.Cluster
	random       *rand.Rand
	hasSnapshots bool
	options      []sim.Option
	sides        [][]*sim.Replica
	customers    []*splitCustomer
}

// splitCustomer is a key with its true usage.
type splitCustomer struct {
	loadRequest
	habit string // "take", "refund", "settle" or "reset"
	used  int64
	saved int64 // the highest count that a replica's crash in this split has left in a snapshot
	open  []openCharge
}

// openCharge is a charge of splitCost tokens that may still be lowered.
type openCharge struct {
	requester *sim.Replica
	receipt   bucket.Receipt
}

const splitCost = 10

func newRandomSplit(s *sim.Cluster, seed uint64) *randomSplit {
	r := &randomSplit{Cluster: s, random: rand.New(rand.NewPCG(seed, 0)), hasSnapshots: seed%2 == 1}
	if r.hasSnapshots {
		r.options = []sim.Option{saved(newDisk())}
	}
	s.Start(4, r.options...)
	s.Settle()
	for _, habit := range []string{"take", "refund", "settle", "reset"} {
		for _, summed := range summedRules() {
			rule := bucket.MustRule(habit+" "+summed.Name(), summed.Name())
			for _, key := range keysOf(6) {
				r.customers = append(r.customers, &splitCustomer{loadRequest: loadRequest{rule, key}, habit: habit})
			}
		}
	}
	return r
}

// play plays one split, and checks the counts after it.
func (r *randomSplit) play() {
	r.serve()
	replicas, border := r.Others(), 1+r.random.IntN(len(r.Replicas)-1)
	r.sides = [][]*sim.Replica{replicas[:border:border], replicas[border:]}
	divide(r.Cluster, r.sides...)
	for range 3 {
		r.serve()
		r.changeSide(r.random.IntN(2))
	}
	r.serve()
	most := make([]int64, len(r.customers))
	for i, c := range r.customers {
		most[i] = max(c.used, c.saved, r.countAt(r.sides[0][0], c), r.countAt(r.sides[1][0], c))
	}
	reunite(r.Cluster)
	for i, c := range r.customers {
		got := r.countAt(r.Replicas[0], c)
		if got > most[i] {
			r.Errorf("%s, %s: the count is %d, want at most %d; the true usage is %d", c.rule.Name(), c.key, got, most[i], c.used)
		}
		c.used, c.saved, c.open = got, 0, nil // the next split starts from this count
	}
}

func (r *randomSplit) countAt(requester *sim.Replica, c *splitCustomer) int64 {
	return c.rule.Capacity() - requester.Left(c.rule, c.key)
}

// serve lets each customer make a few calls, at any replica.
func (r *randomSplit) serve() {
	for _, c := range r.customers {
		for range r.random.IntN(5) {
			r.call(r.Replicas[r.random.IntN(len(r.Replicas))], c)
		}
	}
	time.Sleep(maxSaveDelay)
}

func (r *randomSplit) call(requester *sim.Replica, c *splitCustomer) {
	switch {
	case c.habit == "take", len(c.open) == 0, r.random.IntN(3) > 0:
		c.used, c.open = c.used+splitCost, append(c.open, openCharge{requester, requester.MustTake(c.rule, c.key, splitCost).Receipt})
	case c.habit == "reset":
		requester.MustReset(c.rule, c.key)
		c.used, c.open = 0, nil
	case c.habit == "settle" && slices.Contains(r.Replicas, c.open[0].requester):
		if _, err := c.open[0].requester.Settle(r.Context(), c.open[0].receipt, 1); err != nil {
			r.Fatal(err)
		}
		c.used, c.open = c.used-splitCost+1, c.open[1:]
	default: // without a receipt, so also on the side that lacks the charge
		if _, err := requester.Adjust(r.Context(), c.rule, c.key, -splitCost); err != nil {
			r.Fatal(err)
		}
		c.used, c.open = c.used-splitCost, c.open[1:]
	}
}

// recordSaved records the counts of a replica that is about to crash, if it has snapshots. The other
// side may load its last one at any time, even just before the sides meet. The larger count then wins,
// which undoes the refunds that this side has made since the crash.
func (r *randomSplit) recordSaved(crashing *sim.Replica) {
	if !r.hasSnapshots {
		return
	}
	for _, c := range r.customers {
		c.saved = max(c.saved, r.countAt(crashing, c))
	}
}

// changeSide lets a replica of one side crash or join, or lets a minute pass.
func (r *randomSplit) changeSide(i int) {
	side := r.sides[i]
	switch n := r.random.IntN(4); {
	case n == 0 && len(side) > 1:
		r.recordSaved(side[0])
		r.Kill(side[0])
		side = side[1:]
	case n == 1:
		r.Net.Partition(sim.Hosts(r.sides[1-i]), []*simnet.Host{r.Host(r.Started + 1)})
		seeds := func(c *cluster.Config) { c.Seeds = []string{side[0].Address(), r.sides[1-i][0].Address()} }
		side = slices.Concat(side, r.Start(1, append(slices.Clone(r.options), seeds)...))
	case n == 2:
		time.Sleep(time.Minute)
	}
	r.sides[i] = side
	r.SettleWithin(2*time.Minute, side...)
}
