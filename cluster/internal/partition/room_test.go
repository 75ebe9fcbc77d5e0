package partition

import (
	"fmt"
	"testing"
)

// A snapshot must find the one member that has room, wherever it is restored, and however little room the others have.
func TestSnapshotFindsRoom(t *testing.T) {
	const saved, variants = 5, 3 * 3 * 3 * 3 * 3
	names, rooms := []string{"b", "c", "d", "e", "f"}, []int64{2, 3, saved}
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
			case len(owners[0].table.partitions[0].siblings) > 0:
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
