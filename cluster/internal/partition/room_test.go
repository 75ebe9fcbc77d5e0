package partition

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A snapshot must find the one member that has room, wherever it is restored, and however little room the others have.
func TestSnapshotFindsRoom(t *testing.T) {
	const saved, variants = 5, 3 * 3 * 3 * 3 * 3
	names, rooms := []string{"b", "c", "d", "e", "f"}, []int64{2, 3, saved}
	hasSibling := func(m *member) bool { return len(m.table.partitions[0].siblings) > 0 }
	for variant := range variants {
		for _, restorer := range names {
			script := []string{"setup a", fmt.Sprint("take a ", saved), "save a old", "crash a", "setup b c d e f"}
			var most int64
			digits := variant
			for _, name := range names {
				room := rooms[digits%len(rooms)]
				most, digits = max(most, room), digits/len(rooms)
				script = append(script, fmt.Sprintf("room %s %d", name, room))
			}
			script = append(script, "restore "+restorer+" old", "run 2s")
			network := newNetwork()
			for _, line := range script {
				network.play(line)
			}
			switch owners := network.owners(); {
			case len(owners) != 1:
				t.Errorf("%q: %d owners", script, len(owners))
			case slices.ContainsFunc(network.living(), hasSibling):
				t.Errorf("%q: the snapshot is still on its way", script)
			case most == saved && owners[0].used != saved:
				t.Errorf("%q: the count is %d, want %d", script, owners[0].used, saved)
			}
		}
	}
}

func TestFailedCallSkipsNoMemberWithRoom(t *testing.T) {
	network := newNetwork()
	for _, line := range []string{"setup a", "take a 5", "save a old", "crash a", "setup b c d", "room b 2", "room d 2"} {
		network.play(line)
	}
	owner, roomy := network.living()[0].table, network.living()[1].table
	owner.CallEnded(roomy.Self, owner.now, true)
	network.play("restore b old")
	network.play("run 2s")
	if used := network.owners()[0].used; used != 5 {
		t.Errorf("the count is %d, want 5", used)
	}
}

// Two members have room for a snapshot, so it survives whatever happens to one member while it is on its way.
func TestRestoreSurvivesOneFault(t *testing.T) {
	const saved = 6
	for _, fault := range []string{"pause", "crash", "second snapshot"} {
		t.Run(fault, func(t *testing.T) {
			for seed := range uint64(1000) {
				random := rand.New(rand.NewPCG(seed, 0))
				names := []string{"b", "c", "d", "e", "f", "g"}[:3+random.IntN(4)]
				shuffle := func() { random.Shuffle(len(names), reflect.Swapper(names)) }
				script := []string{
					"setup y", "take y 5", "save y other", "crash y",
					"setup z", fmt.Sprint("take z ", saved), "save z old", "crash z",
					"setup " + strings.Join(names, " "),
				}
				shuffle()
				for _, name := range names[2:] {
					script = append(script, fmt.Sprintf("room %s %d", name, 2+random.IntN(saved)))
				}
				shuffle()
				victim, restorer := names[0], names[1]
				script = append(script, "restore "+restorer+" old", fmt.Sprintf("run %dms", 50*(1+random.IntN(5))))
				switch fault {
				case "pause":
					script = append(script, "pause "+victim)
				case "crash":
					script = append(script, "crash "+victim, "run 1s", "view "+strings.Join(names[1:], " "))
				default:
					script = append(script, "restore "+victim+" other")
				}
				network := newNetwork()
				for _, line := range append(script, "run 6s") {
					network.play(line)
				}
				if owners := network.owners(); len(owners) != 1 || owners[0].used != saved {
					t.Fatalf("%q: want one owner with the count %d:\n%s", script, saved, network.output.String())
				}
			}
		})
	}
}
