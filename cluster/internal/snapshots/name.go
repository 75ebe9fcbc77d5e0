package snapshots

import (
	"cmp"
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// snapshotName is the name of a blob.
type snapshotName struct {
	writer replica.Incarnation
	part   int // index of the blob in its snapshot, from 0; a large snapshot has several
	number int // the writer's sequence number for the snapshot, from 1
	base   int // in a snapshot of changes, the number of its whole snapshot; otherwise 0
}

// overridesPart is the value of snapshotName.part that marks a snapshot of the overrides. No
// snapshot of buckets has so many blobs.
const overridesPart = 999

const wholeFormat, changesFormat = "shoal-%016x-%03d-%d", "shoal-%016x-%03d-%d-%d"

func (n snapshotName) String() string {
	if n.base == 0 {
		return fmt.Sprintf(wholeFormat, uint64(n.writer), n.part, n.number)
	}
	return fmt.Sprintf(changesFormat, uint64(n.writer), n.part, n.base, n.number)
}

// series returns the name shared by a whole snapshot and its later changes: the name of the whole
// snapshot's first blob.
func (n snapshotName) series() snapshotName {
	return snapshotName{writer: n.writer, number: cmp.Or(n.base, n.number)}
}

func parseName(text string) (n snapshotName, ok bool) {
	if _, err := fmt.Sscanf(text, changesFormat, &n.writer, &n.part, &n.base, &n.number); err != nil {
		n.base, n.number = 0, n.base
	}
	return n, n.String() == text
}
