package sim_test

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/test/sim"
)

var (
	seeds  = flag.Uint64("seeds", 1, "the number of random schedules")
	first  = flag.Uint64("first", 1, "the first seed")
	shrink = flag.Bool("shrink", true, "shrink a random schedule that fails")
)

// runs is the number of runs in which one failure counts as reproduced.
const runs = 3

// TestMain lets the garbage collector run less often, because the tests start hundreds of replicas.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

func TestRandomSchedules(t *testing.T) {
	sim.Long(t)
	search := &search{}
	t.Cleanup(func() { search.checkBudget(t) })
	for seed := *first; seed < *first+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			if search.hasFailed() && flag.Lookup("test.failfast").Value.String() == "true" {
				return // the flag doesn't stop parallel tests
			}
			s := sim.Draw(seed)
			t.Logf("to run this seed alone: go test ./test/sim -v -run Random -first %d\n%v", seed, s)
			result := sim.Simulate(t, s)
			search.add(result)
			if len(result.Violations) == 0 {
				t.Log(result.Summary())
				return
			}
			t.Error(result.Summary())
			if !*shrink { // a rare violation may never show again
				t.Logf("the log of the replicas:\n%s", result.Log)
				return
			}
			showShrunk(t, s, result)
		})
	}
}

// search adds up the results of many seeds.
type search struct {
	mu    sync.Mutex
	total sim.Result
	// forgottenShares is the sum of each burst's forgotten share of the resting keys, in millionths. A
	// burst with a small replica has ten times the usual keys, so a few of those would dominate a count.
	forgottenShares int64
}

const million = 1_000_000

func (s *search) add(r sim.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total.Add(sim.Result{Violations: r.Violations[:min(1, len(r.Violations))], Costs: r.Costs})
	cost := costOfFaults(r)
	s.forgottenShares += million * cost.Bursts * cost.Forgotten / max(1, cost.Resting)
}

// costOfFaults returns the cost of the bursts that have a fault.
func costOfFaults(r sim.Result) sim.Cost {
	cost := r.Costs[sim.OneFault]
	cost.Add(r.Costs[sim.OverlappingFaults])
	return cost
}

func (s *search) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.total.Violations) > 0
}

// checkBudget judges the cost of all seeds together. One burst can lose all of its counts, so a
// small search gets a larger share.
func (s *search) checkBudget(t *testing.T) {
	for tier, cost := range s.total.Costs {
		t.Logf("%v: %+v", sim.Tier(tier), cost)
	}
	cost := costOfFaults(s.total)
	if cost.Bursts == 0 {
		return
	}
	for _, b := range []struct {
		name        string
		part, whole int64
		percent     float64
	}{
		{"tokens served but not charged", cost.Lost, cost.Served, 3},
		{"tokens charged but not served", cost.Extra, cost.Served, 1},
		{"calls admitted over the limit", cost.Over + cost.Slots, cost.Calls, 0.5},
		{"calls denied early", cost.Early, cost.Calls, 0.5},
		{"resting keys forgotten", s.forgottenShares, million * cost.Bursts, 3},
	} {
		got, budget := 100*float64(b.part)/float64(max(1, b.whole)), b.percent+100/float64(cost.Bursts)
		t.Logf("%s: %.2f %%, with a budget of %.2f %%", b.name, got, budget)
		if got > budget {
			t.Errorf("too many %s; with -v, each seed shows its cost", b.name)
		}
	}
}

// showShrunk logs a short test with the first violation of a result.
func showShrunk(t *testing.T, s sim.Schedule, result sim.Result) {
	first := result.Violations[0]
	isSame := func(v sim.Violation) bool { return v.Promise == first.Promise }
	s = sim.Shrink(s, func(candidate sim.Schedule) bool {
		again, found := sim.Reproduce(t, candidate, runs, isSame)
		if found {
			result = again
		}
		return found
	})
	result.Violations = slices.DeleteFunc(result.Violations, func(v sim.Violation) bool { return !isSame(v) })
	t.Logf("shrunk; paste this into test/sim/stories_test.go:\n\n%s\n\n%s\n\nthe log of the replicas:\n%s", s.Test(), result.Summary(), result.Log)
}
