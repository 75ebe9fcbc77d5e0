package membership

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/ring"
)

func incarnation(name string, generation uint64, id replica.Incarnation) *Member {
	return &Member{Name: name, ID: id, generation: generation, Address: fmt.Sprint("10.0.0.1:", id)}
}

func mustRoster(t *testing.T, alive ...*Member) *Roster {
	t.Helper()
	roster, err := newRoster(new(ring.Builder), alive)
	if err != nil {
		t.Fatal(err)
	}
	return roster
}

func TestNewestIncarnationIsTheMember(t *testing.T) {
	alive := []*Member{
		incarnation("a", 3, 1), incarnation("a", 5, 2), incarnation("a", 4, 3), // the highest generation
		incarnation("b", 7, 4), incarnation("b", 7, 6), incarnation("b", 7, 5), // or else the highest id
		incarnation("c", 0, 7),
	}
	want := mustRoster(t, alive[1], alive[4], alive[6])
	for range 50 {
		rand.Shuffle(len(alive), func(i, j int) { alive[i], alive[j] = alive[j], alive[i] })
		if roster := mustRoster(t, alive...); !roster.hasMembers(want.Members) || roster.hashes() != want.hashes() {
			t.Fatalf("newRoster(shuffled) has members %v, want %v and equal hashes", roster.Members, want.Members)
		}
	}
	if want.ByID(2) == nil || want.ByID(1) != nil {
		t.Error("ByID finds the wrong incarnation")
	}
}

func TestChangedViews(t *testing.T) {
	roster := mustRoster(t, incarnation("a", 1, 1), incarnation("b", 1, 2))
	leaving := incarnation("b", 1, 2)
	leaving.Leaving = true
	for _, tt := range []struct {
		name       string
		other      *Roster
		same, hash bool
	}{
		{"the same incarnations", mustRoster(t, incarnation("b", 1, 2), incarnation("a", 1, 1), incarnation("a", 0, 9)), true, true},
		{"a restart", mustRoster(t, incarnation("a", 1, 1), incarnation("b", 2, 3)), false, false},
		{"a member less", mustRoster(t, incarnation("a", 1, 1)), false, false},
		{"a leaving member", mustRoster(t, incarnation("a", 1, 1), leaving), false, true},
	} {
		if roster.hasMembers(tt.other.Members) != tt.same || (roster.holdersHash == tt.other.holdersHash) != tt.hash {
			t.Errorf("%s: hasMembers() = %v, hashes %x and %x; want %v, equal hashes %v", tt.name, roster.hasMembers(tt.other.Members), roster.holdersHash, tt.other.holdersHash, tt.same, tt.hash)
		}
	}
}

func TestAssignment(t *testing.T) {
	leaving := incarnation("c", 1, 3)
	leaving.Leaving = true
	roster := mustRoster(t, incarnation("a", 1, 1), incarnation("b", 1, 2), leaving, incarnation("d", 1, 4))
	owned := map[replica.Incarnation]int{}
	for p := range ring.Partitions {
		owner, standby := roster.Assigned(p), roster.Standby(p)
		if owner.Name != roster.Table.Owner(p) || standby.Name != roster.Table.Standby(p) || owner.ID == standby.ID {
			t.Fatalf("partition %d: owner %s, standby %s; want two different members, as in Table", p, owner.Name, standby.Name)
		}
		owned[owner.ID]++
	}
	for _, m := range roster.Members {
		if roster.Partitions(m) != owned[m.ID] || m.Leaving != (owned[m.ID] == 0) {
			t.Errorf("Partitions(%s) = %d, want %d, and 0 exactly if it is leaving", m.Name, roster.Partitions(m), owned[m.ID])
		}
	}
	if alone := mustRoster(t, leaving); alone.Assigned(0).ID != leaving.ID || alone.Standby(0) != nil {
		t.Error("the last member must keep its partitions while it leaves")
	}
}
