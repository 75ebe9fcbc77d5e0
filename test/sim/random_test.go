package sim_test

import (
	"flag"
	"fmt"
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

func TestRandomSchedules(t *testing.T) {
	sim.Long(t)
	search := &search{costs: make([]sim.Cost, len(groups))}
	t.Cleanup(func() { search.checkBudgets(t) })
	for seed := *first; seed < *first+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			if search.hasFailed() && flag.Lookup("test.failfast").Value.String() == "true" {
				return // the flag doesn't stop parallel tests
			}
			s := sim.Draw(seed)
			t.Logf("to run this seed alone: go test ./test/sim -v -run Random -first %d\n%v", seed, s)
			result := sim.Simulate(t, s)
			search.add(s, result)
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

// A group is the seeds that share a budget. Some events cost so much more than the others that a few
// of them would decide a common budget, or hide in it.
type group struct {
	name  string
	kinds []string // a seed belongs to the first group of whose kinds it has an event
	// The budget, in percent; see checkBudget.
	lost, extra, over, early, forgotten float64
}

var groups = []group{
	// These split the cluster for most of a burst. 40 bursts measured 2.7, 0.1, 2.1, 1.1 and 0.
	{name: "with workers on both sides", kinds: []string{"steady delay", "holders split"}, lost: 4, extra: 0.5, over: 3, early: 1.5, forgotten: 3},
	{name: "of the other seeds", lost: 3, extra: 1, over: 0.5, early: 0.5, forgotten: 3},
}

// forgottenWithSmallReplica is the budget for the resting keys of all seeds with a small replica. They
// have ten times the usual resting keys, and a further fault can cost one burst a tenth of them. Their
// other costs are usual, and count in their groups.
const forgottenWithSmallReplica = 6

// groupOf returns the index of a schedule's group.
func groupOf(s sim.Schedule) int {
	return slices.IndexFunc(groups, func(g group) bool { return g.kinds == nil || hasEvent(s, g.kinds...) })
}

func hasEvent(s sim.Schedule, kinds ...string) bool {
	return slices.ContainsFunc(slices.Concat(s.Bursts...), func(e sim.Event) bool { return slices.Contains(kinds, e.Kind) })
}

// search adds up the results of many seeds.
type search struct {
	mu     sync.Mutex
	failed bool
	costs  []sim.Cost // of the bursts with a fault, for each group
	// withSmallReplica has the resting keys of those bursts that have a small replica, which costs omits.
	withSmallReplica sim.Cost
}

func (s *search) add(schedule sim.Schedule, r sim.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = s.failed || len(r.Violations) > 0
	cost := r.Costs[sim.OneFault]
	cost.Add(r.Costs[sim.OverlappingFaults])
	if hasEvent(schedule, "small replica") {
		s.withSmallReplica.Add(sim.Cost{Bursts: cost.Bursts, Forgotten: cost.Forgotten, Resting: cost.Resting})
		cost.Forgotten, cost.Resting = 0, 0
	}
	s.costs[groupOf(schedule)].Add(cost)
}

func (s *search) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func (s *search) checkBudgets(t *testing.T) {
	for i, cost := range s.costs {
		if cost.Bursts > 0 {
			groups[i].checkBudget(t, cost)
		}
	}
	if cost := s.withSmallReplica; cost.Bursts > 0 {
		t.Logf("faults with a small replica: %+v", cost)
		checkShare(t, "resting keys forgotten", cost.Forgotten, cost.Resting, forgottenWithSmallReplica, cost.Bursts)
	}
}

// checkBudget judges the cost of all seeds of the group together.
func (g group) checkBudget(t *testing.T, cost sim.Cost) {
	t.Logf("faults %s: %+v", g.name, cost)
	checkShare(t, "tokens served but not charged", cost.Lost, cost.Served, g.lost, cost.Bursts)
	checkShare(t, "tokens charged but not served", cost.Extra, cost.Served, g.extra, cost.Bursts)
	checkShare(t, "calls admitted over the limit", cost.Over+cost.Slots, cost.Calls, g.over, cost.Bursts)
	checkShare(t, "calls denied early", cost.Early, cost.Calls, g.early, cost.Bursts)
	checkShare(t, "resting keys forgotten", cost.Forgotten, cost.Resting, g.forgotten, cost.Bursts)
}

// checkShare checks that part is at most some percent of whole. One burst can lose all of its counts,
// so a search with few bursts gets a larger share.
func checkShare(t *testing.T, name string, part, whole int64, percent float64, bursts int64) {
	got, budget := 100*float64(part)/float64(max(1, whole)), percent+100/float64(bursts)
	t.Logf("%s: %.2f %%, with a budget of %.2f %%", name, got, budget)
	if got > budget {
		t.Errorf("too many %s; with -v, each seed shows its cost", name)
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
