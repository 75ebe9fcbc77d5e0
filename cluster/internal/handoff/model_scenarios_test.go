//go:build !race

package handoff

import (
	"flag"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

var (
	large    = flag.Bool("handoff.large", false, "search all scenarios with larger bounds, for some twenty minutes")
	inFlight = flag.Int("handoff.flying", 2, "with -handoff.large: the number of messages under way, at most 3")
	perRing  = flag.Int("handoff.states", 1_000_000, "with -handoff.large: the number of states for each assignment")
)

// scenario says what happens to a cluster, at any time and in any order.
type scenario struct {
	name      string
	start     set                 // the replicas that know each other from the start
	owner     replica.Incarnation // at the start; 0 is none
	restarted replica.Incarnation // replicaD is a later incarnation of this one
	events    []event

	split   bool // two owners are allowed, and charges of one of them may be lost
	standby bool // the owner copies its charges to others
	large   bool // complete only with -handoff.large, if at all
	// Bounds. versions is the counter from which on no replica releases or claims.
	flying, versions, charges int
	anywhere                  bool // releases go to any member, not only to the assigned owner
}

func scenarios() []*scenario {
	const (
		a, ab, abc = 1, 3, 7
		A, B, C, D = replicaA, replicaB, replicaC, replicaD
	)
	list := func(e ...event) []event { return e }
	return []*scenario{
		{name: "first start, join", start: a, events: list(event{joins, B, 0})},
		{name: "two start together", start: ab},
		{name: "join", start: a, owner: A, events: list(event{joins, B, 0})},
		{name: "join of a third", start: ab, owner: A, events: list(event{joins, C, 0}), large: true},
		{name: "two joins", start: a, owner: A, events: list(event{joins, B, 0}, event{joins, C, 0}), large: true},
		{name: "owner leaves", start: abc, owner: A, events: list(event{leaves, A, 0}), large: true},
		{name: "owner of two leaves", start: ab, owner: A, events: list(event{leaves, A, 0})},
		{name: "owner and standby leave", start: abc, owner: A, events: list(event{leaves, A, 0}, event{leaves, B, 0}), large: true},
		{name: "join, owner leaves", start: ab, owner: A, events: list(event{joins, C, 0}, event{leaves, A, 0}), large: true},
		{name: "join, other leaves", start: ab, owner: A, events: list(event{joins, C, 0}, event{leaves, B, 0}), large: true},
		{name: "newcomer leaves", start: ab, owner: A, events: list(event{joins, C, 0}, event{leaves, C, 0}), large: true},
		{name: "newcomer of two leaves", start: a, owner: A, events: list(event{joins, B, 0}, event{leaves, B, 0})},
		{name: "two joins, owner leaves", start: a, owner: A, events: list(event{joins, B, 0}, event{joins, C, 0}, event{leaves, A, 0}), large: true},
		{name: "rolling restart", start: ab, owner: A, restarted: A, events: list(event{leaves, A, 0}, event{joins, D, 0})},
		{name: "rolling restart, other leaves", start: abc, owner: A, restarted: A, events: list(event{leaves, A, 0}, event{joins, D, 0}, event{leaves, B, 0}), large: true},
		{name: "owner of two crashes", start: ab, owner: A, standby: true, events: list(event{crashes, A, 0})},
		{name: "owner crashes", start: abc, owner: A, standby: true, events: list(event{crashes, A, 0}), large: true},
		{name: "join, owner crashes", start: ab, owner: A, standby: true, events: list(event{joins, C, 0}, event{crashes, A, 0}), large: true},
		{name: "join, other crashes", start: ab, owner: A, standby: true, events: list(event{joins, C, 0}, event{crashes, B, 0}), large: true},
		{name: "standby leaves, owner crashes", start: abc, owner: A, standby: true, events: list(event{leaves, B, 0}, event{crashes, A, 0}), large: true},
		{name: "crash and restart of two", start: ab, owner: A, restarted: A, standby: true, events: list(event{crashes, A, 0}, event{joins, D, 0})},
		{name: "crash and restart", start: abc, owner: A, restarted: A, standby: true, events: list(event{crashes, A, 0}, event{joins, D, 0}), large: true},
		{name: "one of three suspects the owner", start: abc, owner: A, events: list(event{suspects, B, A}), large: true},
		{name: "one of two suspects the owner", start: ab, owner: A, events: list(event{suspects, B, A}), split: true},
		{name: "two suspect each other", start: ab, owner: A, events: list(event{suspects, B, A}, event{suspects, A, B}), split: true},
		{name: "join, one suspects", start: ab, owner: A, events: list(event{joins, C, 0}, event{suspects, B, A}), split: true, large: true},
		{name: "releases to any member", start: abc, owner: A, anywhere: true, large: true},
		{name: "join, releases to any member", start: ab, owner: A, events: list(event{joins, C, 0}), anywhere: true, large: true},
		{name: "dead link", start: ab, owner: A, events: list(event{forces, B, A}), split: true},
		{name: "dead link among three", start: abc, owner: A, events: list(event{forces, B, A}), split: true, large: true},
		{name: "owner was paused", start: ab, owner: A, events: list(event{suspends, A, 0})},
		{name: "join, owner was paused", start: ab, owner: A, events: list(event{joins, C, 0}, event{suspends, A, 0}), large: true},
	}
}

// bound returns s with the bounds of a complete search.
func (s *scenario) bound(flying, versions, charges int) *scenario {
	bounded := *s
	bounded.flying, bounded.versions, bounded.charges = flying, versions, charges
	return &bounded
}

func (s *scenario) model(a assignment, r rules) *model {
	return &model{scenario: s, rules: r, assignment: a, views: new([replicas][2][1 << replicas][1 << replicas]*replica.View)}
}

// assignments returns the functions that differ for the scenario's replicas.
func (s *scenario) assignments() []assignment {
	names := set(0)
	for i := replica.Incarnation(1); i <= replicas; i++ {
		if has(s.start, i) {
			names |= 1 << s.nameOf(i)
		}
	}
	for _, e := range s.events {
		if e.kind == joins {
			names |= 1 << s.nameOf(e.process)
		}
	}
	var all []assignment
	seen := map[assignment]bool{}
	for _, a := range assignments() {
		short := assignment{}
		for i := range short {
			if set(i)&^names == 0 {
				short[i] = a[i]
			}
		}
		if !seen[short] {
			seen[short] = true
			all = append(all, a)
		}
	}
	return all
}

// TestScenarios searches all that can happen in each scenario, under all assignments.
func TestScenarios(t *testing.T) {
	size.Long(t)
	for _, s := range scenarios() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			switch {
			case *large:
				testScenario(t, s.bound(*inFlight, 4, 2), *perRing, 300)
			case s.large:
				testScenario(t, s.bound(1, 2, 1), 3_000, 3)
			default:
				testScenario(t, s.bound(2, 4, 2), 20_000, 20)
			}
		})
	}
}

func testScenario(t *testing.T, s *scenario, limit, samples int) {
	start := time.Now()
	states, cut := 0, 0
	all := s.assignments()
	for i, a := range all {
		m := s.model(a, allRules())
		r := m.search(limit, samples)
		states += r.states
		if !r.complete {
			cut++
		}
		if r.fault != "" {
			t.Fatalf("assignment %v: %v", a, r)
		}
		for j, c := range r.samples {
			if fault, trace := m.settle(c, uint64(i*samples+j)); fault != "" {
				t.Fatalf("assignment %v, sample %d, seed %d: %v", a, j, i*samples+j, result{fault: fault, trace: trace})
			}
		}
	}
	took := time.Since(start).Seconds()
	t.Logf("%d states under %d assignments, %d of them incomplete, %.0f states per second", states, len(all), cut, float64(states)/took)
}
