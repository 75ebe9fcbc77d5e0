package snapshots

import (
	"cmp"
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// snapshotName is the name of a blob.
type snapshotName struct {
	writer replica.Incarnation
	part   int // part index, from 0; only a large whole snapshot has several parts
	number int // the writer's sequence number for the snapshot, from 1
	base   int // in a snapshot of changes, the number of its whole snapshot; otherwise 0
}

// overridesPart marks a snapshot of the overrides. No snapshot of buckets has so many parts.
const overridesPart = 999

const wholeFormat, changesFormat = "shoal-%016x-%03d-%d", "shoal-%016x-%03d-%d-%d"

func (n snapshotName) String() string {
	if n.base == 0 {
		return fmt.Sprintf(wholeFormat, uint64(n.writer), n.part, n.number)
	}
	return fmt.Sprintf(changesFormat, uint64(n.writer), n.part, n.base, n.number)
}

// series returns the name that identifies n's series: the name of part 0 of the whole snapshot.
func (n snapshotName) series() snapshotName {
	return snapshotName{writer: n.writer, number: cmp.Or(n.base, n.number)}
}

func parseName(text string) (n snapshotName, ok bool) {
	if _, err := fmt.Sscanf(text, changesFormat, &n.writer, &n.part, &n.base, &n.number); err != nil {
		n.base, n.number = 0, n.base
	}
	return n, n.String() == text
}
