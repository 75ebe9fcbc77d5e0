//go:build !race

package partition

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

var randomScripts = flag.Uint64("partition.scripts", size.Of[uint64](100, 1000, 1000), "the number of random scripts for each kind of trouble")

// trouble is the worst that happens in a random script. All have joins, leaves, pauses and failed
// calls.
type trouble string

const (
	onlyMoves trouble = "moves"
	oneCrash  trouble = "a crash"
	oneSplit  trouble = "a split"
	// In a restore the owner saves a snapshot, and crashes together with its standby.
	oneRestore trouble = "a restore"
	// Full newcomers have no room for the first charge. Two of the first replicas stay.
	fullNewcomers trouble = "full newcomers"
)

// TestRandomScripts checks the laws of counting, which no single replica can check:
//
//   - No buckets ever have a charge twice.
//   - Until a crash, two replicas have the first charge at every moment. So any one of them could crash.
//   - Without a crash or a split, the owner has all charges in the end.
//   - With one, it has all charges from before the trouble. It has no less than a side of a split or a snapshot had.
//   - Beside full newcomers, it has the first charge. If one of them takes over, the loss is reported.
//
// Each request costs another power of ten, so a digit of a count says how often one request is in
// it. A failure prints a script for testdata.
func TestRandomScripts(t *testing.T) {
	for _, worst := range []trouble{onlyMoves, oneCrash, oneSplit, oneRestore, fullNewcomers} {
		t.Run(string(worst), func(t *testing.T) {
			t.Parallel()
			for seed := range *randomScripts {
				s := &randomScript{network: newNetwork(), Rand: rand.New(rand.NewPCG(seed, 0))}
				if problem := s.write(worst); problem != "" {
					t.Fatalf("seed %d: %s, with the faults %v of the calls:\n%s", seed, problem, s.faults, s.text.String())
				}
			}
		})
	}
}

// randomScript is a script that is played while it is written.
type randomScript struct {
	*network
	*rand.Rand
	text  strings.Builder
	ring  []*member        // the living replicas, in the order in which the ring assigns the partition
	apart map[*member]bool // one side of a split
	costs []int64          // of the next requests
	total int64            // of all requests so far
	worst trouble

	mayLackCopy bool // a replica has crashed, or leaves an owner that knows no other member
}

// firstCost is that of the request before the trouble. It is larger than all others together, so it
// stays in a merge.
const firstCost = 1e6

// write plays a random script, and returns the first law that it breaks, or "".
func (s *randomScript) write(worst trouble) (problem string) {
	s.worst = worst
	s.begin()
	s.afterStep = func() { problem = cmp.Or(problem, s.checkStep()) }
	s.someSteps()
	var least int64 = firstCost
	s.mayLackCopy = worst == oneCrash || worst == oneRestore
	switch worst {
	case oneCrash:
		s.exit(s.anyOf(s.ring))
		s.someSteps()
	case oneSplit:
		least = max(least, s.split())
	case oneRestore:
		least = max(least, s.restore())
	case fullNewcomers:
		s.join()
		s.someSteps()
	}
	s.someSteps()
	s.tell(s.ring...)
	s.line("run")
	s.line("deliver")
	s.line("run")
	s.line("state")
	if worst == onlyMoves {
		least = s.total
	}
	switch owners := s.owners(); {
	case problem != "":
		return problem
	case len(owners) != 1:
		return fmt.Sprintf("there are %d owners in the end", len(owners))
	case owners[0].used < least && !s.hasLostForRoom:
		return fmt.Sprintf("the count is %d instead of at least %d", owners[0].used, least)
	case worst != fullNewcomers && s.tick(): // a replica without room goes on trying
		return "the replicas don't come to rest"
	}
	return ""
}

// checkStep returns a law that is broken at this moment, or "".
func (s *randomScript) checkStep() (problem string) {
	hasFirstCharge := func(s sibling) bool { return number(string(s.buckets)) >= firstCost }
	var holders []string
	for _, m := range s.living() {
		s.mayLackCopy = s.mayLackCopy || s.isLeftAlone(m)
		mayBeTruncated := s.worst == fullNewcomers && m.used < firstCost // then its digits mean nothing
		if strings.ContainsAny(fmt.Sprint(m.used), "23456789") && !mayBeTruncated {
			return fmt.Sprintf("%s has a charge twice in %d", m.name, m.used)
		}
		if m.used >= firstCost || slices.ContainsFunc(m.table.partitions[0].siblings, hasFirstCharge) {
			holders = append(holders, m.name)
		}
	}
	if len(holders) < 2 && !s.mayLackCopy && !s.hasLostForRoom {
		s.printf("only %v has the first charge", holders)
		return "the first charge was left without a copy"
	}
	return ""
}

// isLeftAlone reports whether m is an owner that knows other members, but only ones that leave.
func (s *randomScript) isLeftAlone(m *member) bool {
	stays := func(id replica.Incarnation) bool { return id != m.table.Self && !s.members[id-1].leaves }
	return m.isOwner && len(m.table.view.Members) > 1 && !slices.ContainsFunc(m.table.view.Members, stays)
}

func (s *randomScript) line(format string, args ...any) {
	s.text.WriteString(s.playScript([]string{"> " + fmt.Sprintf(format, args...) + "\n"}))
}

func (s *randomScript) begin() {
	s.line("setup a b c d")
	s.ring, s.costs = s.living(), []int64{firstCost, 1, 10, 100, 1e3, 1e4, 1e5}
	s.take(s.ring[0])
	s.line("run")
	s.Shuffle(len(s.costs), func(i, j int) { s.costs[i], s.costs[j] = s.costs[j], s.costs[i] })
	for range s.IntN(4) {
		s.faults[s.calls+1+s.IntN(30)] = isLost + fate(s.IntN(int(fates-isLost)))
	}
}

// split returns the larger count of the sides at its end.
func (s *randomScript) split() (count int64) {
	s.apart = map[*member]bool{s.anyOf(s.ring): true, s.anyOf(s.ring): true}
	for _, m := range s.ring {
		s.cutOff(m)
	}
	s.someSteps()
	s.someSteps()
	for _, m := range s.owners() {
		count = max(count, m.used)
	}
	s.apart = nil
	s.line("heal")
	for _, i := range s.Perm(len(s.ring))[:s.IntN(len(s.ring)+1)] { // the news spreads while the owners send copies
		s.tell(s.ring[i])
		s.line("run %dms", 50*s.IntN(2))
	}
	return count
}

// restore returns the count in the snapshot.
func (s *randomScript) restore() (count int64) {
	s.join()
	s.join() // so that some replica stays
	for len(s.owners()) == 0 {
		s.tell(s.ring...)
		s.line("run 50ms")
	}
	owner := s.owners()[0]
	s.line("save %s snapshot", owner.name)
	s.exit(owner)
	if standby := owner.table.Status(0).Standby; standby != 0 {
		s.exit(s.members[standby-1])
	}
	s.someSteps()
	s.line("restore %s snapshot", s.anyOf(s.ring).name)
	return owner.used
}

func (s *randomScript) someSteps() {
	for range s.IntN(8) {
		switch m := s.anyOf(s.ring); s.IntN(12) {
		case 0:
			s.join()
		case 1:
			s.leave(m)
		case 2:
			s.line("pause %s", m.name)
		case 3:
			s.tell(m)
		case 4, 5:
			s.tell(s.ring...)
		case 6, 7, 8:
			s.take(m)
		default:
			s.line("run %dms", []int{50, 50, 100, 300, 1200}[s.IntN(5)])
		}
		s.exitLeavers()
	}
}

func (s *randomScript) take(m *member) {
	if len(s.costs) > 0 {
		s.line("take %s %d", m.name, s.costs[0])
		s.total, s.costs = s.total+s.costs[0], s.costs[1:]
	}
}

func (s *randomScript) join() {
	name := string(rune('a' + len(s.members)))
	s.line("start %s", name)
	if s.worst == fullNewcomers {
		s.line("room %s %d", name, int64(firstCost/2))
	}
	m := s.find(name)
	s.ring = slices.Insert(s.ring, s.IntN(len(s.ring)+1), m)
	s.cutOff(m)
	s.tell(m)
}

// leave keeps two replicas with room, so that one may crash. Nobody leaves during a split, where it
// may find no receiver.
func (s *randomScript) leave(m *member) {
	staying := slices.DeleteFunc(slices.Clone(s.ring), func(m *member) bool { return m.leaves || m.room != 0 })
	if len(staying) > 2 && s.apart == nil {
		s.line("leave %s", m.name)
		s.tell(m)
	}
}

// exitLeavers ends the leavers that have handed everything over. As in Close, the others learn of
// the leave first.
func (s *randomScript) exitLeavers() {
	isDone := func(m *member) bool {
		u := m.table.Unfinished(s.now)
		return m.leaves && u.HasReceiver && u.Unconfirmed+u.Unreported+u.WithoutBackup == 0
	}
	for _, m := range s.living() {
		if !isDone(m) {
			continue
		}
		s.tell(s.ring...)
		if isDone(m) {
			s.exit(m)
		}
	}
}

func (s *randomScript) exit(m *member) {
	s.line("crash %s", m.name)
	s.ring = slices.DeleteFunc(s.ring, func(other *member) bool { return other == m })
}

// tell gives replicas the current view of their side.
func (s *randomScript) tell(replicas ...*member) {
	for _, isApart := range []bool{false, true} {
		if at := s.onSide(isApart, replicas); at != "" {
			s.line("view %s at %s", s.onSide(isApart, s.ring), at)
		}
	}
}

func (s *randomScript) cutOff(m *member) {
	if apart := s.onSide(true, s.ring); apart != "" && !s.apart[m] {
		s.line("cut %s from %s", m.name, apart)
	}
}

// onSide returns the names of those replicas that are on one side.
func (s *randomScript) onSide(isApart bool, replicas []*member) string {
	var names []string
	for _, m := range replicas {
		if s.apart[m] == isApart {
			names = append(names, m.name)
		}
	}
	return strings.Join(names, " ")
}

func (s *randomScript) anyOf(replicas []*member) *member { return replicas[s.IntN(len(replicas))] }
