//go:build !race

package partition

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRandomSplits checks that a sum invents no charge. Splits into several sides, crashes, pauses,
// restores, evictions and failed calls overlap, with enough terms to overflow a history. Each
// request costs another power of ten, and no buckets may ever have one twice.
func TestRandomSplits(t *testing.T) {
	t.Parallel()
	for seed := range splitScripts() {
		s := newSplitScript(seed)
		s.afterStep = s.checkDigits
		s.overlapFaults()
		s.heal()
		s.report(t, seed)
	}
}

// TestRandomDecreases adds resets, refunds and reservations to a split with further faults.
// Afterwards the count is at most the true usage, or the largest count of a side.
func TestRandomDecreases(t *testing.T) {
	t.Parallel()
	for seed := range splitScripts() {
		s := newSplitScript(seed)
		var largest int64
		s.afterStep = func() {
			for _, m := range s.living() {
				largest = max(largest, m.used)
			}
		}
		s.lowerDuringSplit()
		s.tellSides(s.ring)
		s.line("run 5s") // a decrease that is in no copy yet is still in flight
		s.afterStep()
		most := max(largest, s.total)
		s.heal()
		if largest > most {
			s.problem = fmt.Sprintf("the count is %d, and the true usage %d", largest, s.total)
		}
		s.report(t, seed)
	}
}

// TestRandomSums checks that the count after a split is the sum of all charges. The sides may load
// each other's snapshots, and meet in any order.
func TestRandomSums(t *testing.T) {
	t.Parallel()
	for seed := range splitScripts() {
		s := newSplitScript(seed)
		s.chargeOwner(1000)
		s.line("run")
		s.divide(2 + s.IntN(3))
		s.tellSides(s.ring)
		s.line("run")
		hasSnapshots := s.IntN(2) == 0
		for range 12 {
			s.chargeOwner(1 + s.Int64N(100))
			s.line("run")
			if hasSnapshots {
				s.saveOrRestore()
			}
		}
		s.heal()
		if got := s.owners()[0].used; got != s.total {
			s.problem = fmt.Sprintf("the count is %d instead of %d", got, s.total)
		}
		s.report(t, seed)
	}
}

// splitScripts returns the number of scripts for each test. They are much longer than those of
// TestRandomScripts.
func splitScripts() uint64 { return min(*randomScripts, 3000) }

// splitScript is a random script in which the replicas change sides.
type splitScript struct {
	randomScript
	side    map[*member]int
	saved   []string // the names of snapshots
	problem string
}

func newSplitScript(seed uint64) *splitScript {
	s := &splitScript{randomScript: randomScript{network: newNetwork(), Rand: rand.New(rand.NewPCG(seed, 1))}, side: map[*member]int{}}
	s.line("setup a b c d e")
	s.ring = s.living()
	return s
}

func (s *splitScript) report(t *testing.T, seed uint64) {
	t.Helper()
	if s.problem != "" {
		t.Fatalf("seed %d: %s, with the faults %v of the calls:\n%s", seed, s.problem, s.faults, s.text.String())
	}
}

func (s *splitScript) checkDigits() {
	for _, m := range s.living() {
		if strings.ContainsAny(fmt.Sprint(m.used), "23456789") {
			s.problem = cmp.Or(s.problem, fmt.Sprintf("%s has a charge twice in %d", m.name, m.used))
		}
	}
}

func (s *splitScript) overlapFaults() {
	s.failCalls()
	for cost := int64(1); cost <= 1e17; cost *= 10 {
		s.costs = append(s.costs, cost)
	}
	for range 20 + s.IntN(100) {
		switch m := s.anyOf(s.ring); s.IntN(16) {
		case 0, 1:
			s.divide(1 + s.IntN(4))
		case 2:
			s.crash(m)
		case 3, 4, 5:
			s.take(s.anyOf(append(s.owners(), m, m)))
		default:
			s.stepWithinSides()
		}
	}
}

func (s *splitScript) lowerDuringSplit() {
	s.chargeOwner(s.Int64N(500))
	s.line("run")
	s.failCalls()
	s.divide(2)
	var open []int64 // charges that may still be lowered
	for range 20 + s.IntN(40) {
		owners := s.owners()
		switch n := s.IntN(24); {
		case len(owners) == 0, n > 7:
			s.stepWithinSides()
		case n == 0:
			s.line("reset %s", s.anyOf(owners).name)
			s.total, open = 0, nil
		case n == 1 && len(open) > 0:
			back := open[0] - s.Int64N(2)*open[0]/10 // all of a charge, or most of a reservation
			s.line("refund %s %d", s.anyOf(owners).name, back)
			s.total, open = s.total-back, open[1:]
		case n == 2:
			s.now = s.now.Add(5 * time.Minute)
		default:
			open = append(open, 1+s.Int64N(100))
			s.chargeOwner(open[len(open)-1])
		}
	}
}

// stepWithinSides takes a step that moves no replica to another side.
func (s *splitScript) stepWithinSides() {
	switch m := s.anyOf(s.ring); s.IntN(20) {
	case 0:
		s.joinSideOf(m)
	case 1:
		s.line("pause %s", m.name)
	case 2:
		s.line("evict %s", m.name)
	case 3, 4:
		s.saveOrRestore()
	case 5:
		s.line("deliver")
	case 6, 7:
		s.tellSides([]*member{m})
	case 8, 9, 10, 11, 12:
		s.tellSides(s.ring)
	default:
		s.line("run %dms", []int{50, 50, 100, 300, 1200}[s.IntN(5)])
	}
}

func (s *splitScript) failCalls() {
	for range s.IntN(20) {
		s.faults[s.calls+1+s.IntN(200)] = isLost + fate(s.IntN(int(fates-isLost)))
	}
}

func (s *splitScript) chargeOwner(tokens int64) {
	s.line("take %s %d", s.anyOf(s.owners()).name, tokens)
	s.total += tokens
}

func (s *splitScript) crash(m *member) {
	if len(s.ring) > 3 {
		s.exit(m)
	}
}

func (s *splitScript) joinSideOf(m *member) {
	if len(s.ring) >= 7 {
		return
	}
	name := fmt.Sprint("n", len(s.members))
	s.line("start %s", name)
	newcomer := s.find(name)
	s.ring, s.side[newcomer] = slices.Insert(s.ring, s.IntN(len(s.ring)+1), newcomer), s.side[m]
	s.cutSides()
	s.tellSides([]*member{newcomer})
}

func (s *splitScript) saveOrRestore() {
	if len(s.saved) > 0 && s.IntN(2) == 0 {
		s.line("restore %s %s", s.anyOf(s.ring).name, s.saved[s.IntN(len(s.saved))])
		return
	}
	// Only owners save. A standby's snapshot may have a request that it has yet to report, and which
	// then counts twice even without a sum.
	if owners := s.owners(); len(owners) > 0 {
		s.saved = append(s.saved, fmt.Sprint("snapshot", len(s.saved)))
		s.line("save %s %s", s.anyOf(owners).name, s.saved[len(s.saved)-1])
	}
}

// divide puts each replica on one of the given number of sides.
func (s *splitScript) divide(sides int) {
	for _, m := range s.ring {
		s.side[m] = s.IntN(sides)
	}
	s.line("heal")
	s.cutSides()
}

func (s *splitScript) cutSides() {
	for _, m := range s.ring {
		if others := s.names(func(other *member) bool { return s.side[other] != s.side[m] }); others != "" {
			s.line("cut %s from %s", m.name, others)
		}
	}
}

func (s *splitScript) heal() {
	s.divide(1)
	s.tellSides(s.ring)
	s.line("run 5s")
	s.line("deliver")
	s.line("run 5s")
}

// tellSides gives replicas the current view of their side.
func (s *splitScript) tellSides(replicas []*member) {
	for _, m := range replicas {
		s.line("view %s at %s", s.names(func(other *member) bool { return s.side[other] == s.side[m] }), m.name)
	}
}

func (s *splitScript) names(keep func(*member) bool) string {
	var names []string
	for _, m := range s.ring {
		if keep(m) {
			names = append(names, m.name)
		}
	}
	return strings.Join(names, " ")
}

// A sibling isn't added again after its term has dropped out of the history.
func TestForgottenTermIsNotAddedAgain(t *testing.T) {
	for _, sides := range []int{maxPastTerms + 3, maxPastTerms + maxTerms + 4} {
		n := newNetwork()
		var siblings []sibling
		for i := range sides {
			name := fmt.Sprint("n", i)
			n.play("setup "+name, "take "+name+" 1")
			siblings = append(siblings, sibling{bucketCopy: n.find(name).table.partitions[0].wholeCopy(), time: n.now})
		}
		owner := n.find("n0")
		owner.table.now = n.now + 1
		for _, s := range slices.Concat(siblings[1:], siblings[1:]) {
			p := &owner.table.partitions[0]
			p.keepSiblings(s)
			p.mergeSiblings()
		}
		if least := int64(maxPastTerms + 3); owner.used < least || owner.used > int64(sides) {
			t.Errorf("%d sides with one token each have the count %d, want %d to %d", sides, owner.used, least, sides)
		}
	}
}
