//go:build !race

package partition

import (
	"flag"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

var modelStates = flag.Int("partition.states", 5_000, "the number of states in the sample of each large scenario")

// scenario says what may happen.
type scenario struct {
	name   string
	kinds  []kind // the operations
	burst  int8
	ticks  int8   // the number of tokens that may come back
	moves  []move // of the partition, in this order, at any time
	cut    bool   // the requester can't reach the first owner, but the standby can
	silent bool   // any replica may answer too late
	forget bool   // an owner may forget its answers after the requests have expired
}

// running is the scenario of the running search. The model has one goroutine.
var running *scenario

var scenarios = []scenario{
	{name: "all answer", burst: 2, kinds: []kind{take, take, take, take}, ticks: 1},
	{name: "one link cut", burst: 2, kinds: []kind{take, take, take, take}, ticks: 1, cut: true},
	{name: "one link cut, leave", burst: 2, kinds: []kind{take, take, take}, cut: true, moves: []move{leave}},
	{name: "leave", burst: 2, kinds: []kind{take, take, take}, ticks: 1, moves: []move{leave}},
	{name: "two leave", burst: 1, kinds: []kind{take, take}, moves: []move{leave, leave}},
	{name: "there and back", burst: 1, kinds: []kind{take, take}, moves: []move{give, give}},
	{name: "silent, there and back", burst: 1, kinds: []kind{take}, silent: true, moves: []move{give, give}},
	{name: "refund, there and back", burst: 1, kinds: []kind{take, refund}, silent: true, moves: []move{give, give}},
	{name: "there, crash", burst: 1, kinds: []kind{take, take}, moves: []move{give, crash}},
	{name: "silent", burst: 1, kinds: []kind{take, take, take}, silent: true},
	{name: "silent, refill", burst: 1, kinds: []kind{take, take}, ticks: 1, silent: true},
	{name: "silent, leave", burst: 1, kinds: []kind{take, take}, silent: true, moves: []move{leave}},
	{name: "silent, leave, forget", burst: 1, kinds: []kind{take, take}, silent: true, forget: true, moves: []move{leave}},
	{name: "one request, silent, leave, forget", burst: 1, kinds: []kind{take}, silent: true, forget: true, moves: []move{leave}},
	{name: "crash", burst: 2, kinds: []kind{take, take, take}, moves: []move{crash}},
	{name: "leave, crash", burst: 2, kinds: []kind{take, take}, moves: []move{leave, crash}},
	{name: "crash, leave", burst: 2, kinds: []kind{take, take}, moves: []move{crash, leave}},
	{name: "silent, crash", burst: 2, kinds: []kind{take, take}, silent: true, moves: []move{crash}},
	{name: "refund, leave", burst: 2, kinds: []kind{take, refund, take}, moves: []move{leave}},
	{name: "refund, silent, leave", burst: 2, kinds: []kind{take, refund}, silent: true, moves: []move{leave}},
	{name: "refund, silent, crash", burst: 2, kinds: []kind{take, refund}, silent: true, moves: []move{crash}},
	{name: "reset, leave", burst: 2, kinds: []kind{take, reset, take}, moves: []move{leave}},
	{name: "reset, silent, leave", burst: 2, kinds: []kind{take, reset}, silent: true, moves: []move{leave}},
	{name: "settle, silent, leave", burst: 1, kinds: []kind{take, settle}, silent: true, moves: []move{leave}},
	{name: "split", burst: 1, kinds: []kind{take, take, take}, moves: []move{split}},
}

// smallScenarios have so few states that every run searches all of them.
var smallScenarios = []scenario{
	{name: "two requests", burst: 1, kinds: []kind{take, take}},
	{name: "one link cut", burst: 1, kinds: []kind{take, take}, cut: true},
	{name: "silent", burst: 1, kinds: []kind{take}, silent: true},
	{name: "leave", burst: 1, kinds: []kind{take}, moves: []move{leave}},
	{name: "crash", burst: 1, kinds: []kind{take}, moves: []move{crash}},
	{name: "refund", burst: 1, kinds: []kind{take, refund}},
}

// TestEveryOrder searches all that can happen in each small scenario.
func TestEveryOrder(t *testing.T) {
	const enough = 20_000
	for i := range smallScenarios {
		t.Run(smallScenarios[i].name, func(t *testing.T) {
			r := smallScenarios[i].search(enough)
			if r.err != nil {
				t.Fatal(r)
			}
			if r.states >= enough {
				t.Fatalf("the search isn't complete after %d states", r.states)
			}
			t.Logf("complete, with %d states", r.states)
		})
	}
}

// TestSampleOfOrders searches only the first states of each large scenario, breadth first. The
// nightly run takes a larger sample.
func TestSampleOfOrders(t *testing.T) {
	size.Long(t)
	for i := range scenarios {
		t.Run(scenarios[i].name, func(t *testing.T) {
			r := scenarios[i].search(*modelStates)
			if r.err != nil {
				t.Fatal(r)
			}
			t.Logf("a sample of %d states", r.states)
		})
	}
}

// TestEveryRuleIsNecessary leaves out each rule. The search must find a fault.
func TestEveryRuleIsNecessary(t *testing.T) {
	size.Long(t)
	for _, m := range []struct {
		rule     string
		required *bool
		scenario string
	}{
		{"a copy replaces the buckets", &rules.overwrite, "silent, there and back"},
		{"old copies are ignored", &rules.order, "all answer"},
		{"own ledger entries on top of a copy", &rules.onTop, "there, crash"},
		{"own ledger entries until a copy has them", &rules.until, "silent, leave"},
		{"reports", &rules.reports, "silent, there and back"},
		{"a report is charged once", &rules.numbers, "silent, there and back"},
		{"the numbers of reports move along", &rules.travel, "one request, silent, leave, forget"},
		{"a copy after each report", &rules.echo, "silent, there and back"},
		{"a former owner doesn't decide", &rules.former, "there, crash"},
		{"a claimant gathers copies and reports", &rules.gather, "there, crash"},
		{"ids in reports", &rules.ids, "silent, there and back"},
		{"the answers move along", &rules.answers, "one link cut, leave"},
	} {
		t.Run("without "+m.rule, func(t *testing.T) {
			*m.required = false
			defer func() { rules = allRules }()
			for i := range scenarios {
				if scenarios[i].name != m.scenario {
					continue
				}
				if r := scenarios[i].search(100_000); r.err != nil {
					t.Logf("%q, after %d states: %v", scenarios[i].name, r.states, r)
					return
				}
			}
			t.Fatal("search() found no fault in any scenario, want one")
		})
	}
}

// result is the result of a search. The trace is a shortest way to the fault.
type result struct {
	states int
	err    error
	trace  []event
}

func (r result) String() string {
	var b strings.Builder
	fmt.Fprintln(&b, r.err)
	for _, e := range r.trace {
		fmt.Fprintln(&b, "   ", e)
	}
	return b.String()
}

type step struct {
	from  uint64
	event event
}

// search visits the states of a scenario, breadth first.
func (s *scenario) search(limit int) (r result) {
	running = s
	seed := maphash.MakeSeed()
	queue := []state{begin()}
	first := maphash.Comparable(seed, queue[0])
	seen := map[uint64]step{first: {}}
	for len(queue) > 0 && len(seen) < limit {
		var later []state
		for _, s := range queue {
			from := maphash.Comparable(seed, s)
			if r.err = s.check(); r.err != nil {
				for at := from; at != first; at = seen[at].from {
					r.trace = append(r.trace, seen[at].event)
				}
				slices.Reverse(r.trace)
				r.states = len(seen)
				return r
			}
			s.next(func(e event, t state) {
				t.prune()
				to := maphash.Comparable(seed, t)
				if _, ok := seen[to]; !ok {
					seen[to] = step{from, e}
					later = append(later, t)
				}
			})
		}
		queue = later
	}
	r.states = len(seen)
	return r
}
