package partition

import (
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

var mostFaults = flag.Int("partition.faults", 1, "the number of calls that may fail in one run of a script")

// TestScriptsUnderFaults is a model checker with a bound on the faults, as CHESS has one on
// preemptions (Musuvathi and Qadeer, 2007). It plays each script with every choice of calls that
// are lost, late or without an answer. It runs all of a Table, through the methods that package
// ownership calls.
func TestScriptsUnderFaults(t *testing.T) {
	size.Long(t)
	for file, lines := range scripts(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			s := &faultSearch{T: t, lines: lines}
			s.explore(map[int]fate{}, 1)
			t.Logf("%d runs", s.runs)
		})
	}
}

type faultSearch struct {
	*testing.T
	lines []string
	want  int64 // the count at the end, without faults
	runs  int
}

// explore plays the script with some faults, and then with one more at each later call.
func (s *faultSearch) explore(faults map[int]fate, firstCall int) {
	calls := s.play(faults)
	for call := firstCall; call <= calls && len(faults) < *mostFaults; call++ {
		for f := isLost; f < fates; f++ {
			faults[call] = f
			s.explore(faults, call+1)
		}
		delete(faults, call)
	}
}

// has reports whether the script has a line with the prefix.
func (s *faultSearch) has(prefix string) bool {
	return slices.ContainsFunc(s.lines, func(line string) bool { return strings.HasPrefix(line, prefix) })
}

// play plays the script, ends all faults, and checks the result. It returns the number of the
// script's calls.
func (s *faultSearch) play(faults map[int]fate) (calls int) {
	s.runs++
	n := newNetwork()
	maps.Copy(n.faults, faults)
	mostOwners := 0
	n.afterStep = func() { mostOwners = max(mostOwners, len(n.owners())) }
	script := n.playScript(s.lines)
	calls = n.calls

	var names []string
	for _, m := range n.living() {
		names = append(names, m.name)
	}
	clear(n.faults)
	script += n.playScript([]string{"> heal\n", "> view " + strings.Join(names, " ") + "\n", "> run\n", "> deliver\n", "> run\n", "> state\n"})
	if s.runs == 1 {
		s.want = n.owners()[0].used
	}
	if problem := s.problem(n, mostOwners); problem != "" {
		s.Fatalf("with the faults %v of the calls, %s:\n%s", faults, problem, script)
	}
	return calls
}

func (s *faultSearch) problem(n *network, mostOwners int) string {
	owners := n.owners()
	switch {
	case mostOwners > 1 && !s.has("> cut"):
		return "there were two owners without a split"
	case len(owners) != 1:
		return fmt.Sprintf("there are %d owners in the end", len(owners))
	case owners[0].used != s.want:
		return fmt.Sprintf("the count is %d instead of %d", owners[0].used, s.want)
	case s.has("> room"):
		return "" // the replica without room goes on trying
	case n.tick():
		return "the replicas don't come to rest"
	}
	for _, m := range n.living() {
		if m.table.HasCopy(0) && m.used != s.want {
			return fmt.Sprintf("the copy at %s has the count %d instead of %d", m.name, m.used, s.want)
		}
	}
	return ""
}

func (n *network) owners() []*member {
	return slices.DeleteFunc(n.living(), func(m *member) bool { return !m.isOwner })
}
