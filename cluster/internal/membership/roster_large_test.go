//go:build !race

package membership

import (
	"fmt"
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/ring"
)

// A table of 500 members takes seconds under the race detector. The test has one goroutine, so
// the race detector would find nothing.

func TestMembersBeyondTheTableOwnNothing(t *testing.T) {
	size.Nightly(t)
	var alive []*Member
	for i := range ring.MaxMembers + 2 {
		alive = append(alive, incarnation(fmt.Sprintf("replica-%03d", i), 1, replica.Incarnation(i+1)))
	}
	roster := mustRoster(t, alive...)
	sum := 0
	for i, m := range roster.Members {
		sum += roster.Partitions(m)
		if i >= ring.MaxMembers && roster.Partitions(m) != 0 {
			t.Errorf("Partitions(%s) = %d, want 0 beyond ring.MaxMembers", m.Name, roster.Partitions(m))
		}
	}
	if len(roster.Members) != len(alive) || sum != ring.Partitions {
		t.Errorf("%d members have %d partitions, want %d and %d", len(roster.Members), sum, len(alive), ring.Partitions)
	}
}
