package slots

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/ring"
)

// After a crash, the members bring their running requests to the next owner with their consent. The
// replicas that only ask have no say in a takeover. So the new owner asks them for theirs, and
// grants no slot meanwhile. If it leaves in that time, the next owner asks again.

// CensusTimeouts is the time for a call of the census, in multiples of Config.Timeout. It may have
// to open a connection to a slow replica. A longer silence counts as a network split.
const CensusTimeouts = 4

// gatherDelay is how long a count waits for further partitions.
const gatherDelay = 20 * time.Millisecond

// census is the state of those questions. Table.mu guards it.
type census struct {
	open [ring.Partitions]int // the number of counts that haven't ended
	// The next count has these partitions and replicas. A takeover has hundreds of partitions,
	// which share the calls.
	partitions []uint32
	at         []replica.Incarnation
}

// decides reports whether this replica grants the slots of a partition now. t.mu is held.
func (t *Table) decides(partition int) bool {
	return t.census.open[partition] == 0 && t.Owned(partition)
}

// InCensus reports whether a census of the partition is under way.
func (t *Table) InCensus(partition int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.census.open[partition] > 0
}

// StartCensus asks some replicas for their running requests in a partition, in the background. Call it
// before Config.Owned becomes true.
func (t *Table) StartCensus(partition int, at []replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.census
	c.open[partition]++
	if len(c.partitions) > 0 { // the list of a former owner may differ from ours
		at = slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.at, at))))
	}
	c.partitions, c.at = append(c.partitions, uint32(partition)), at
	if len(c.partitions) == 1 {
		t.Go("slots", t.runCensus)
	}
}

// runCensus doesn't wait for earlier counts, because a replica that has vanished makes each take its
// whole time.
func (t *Table) runCensus() {
	time.Sleep(gatherDelay)
	partitions, at := t.beginCount()
	defer t.endCount(partitions)
	request := pb.Append(nil, &pb.Partitions{Numbers: partitions})
	var calls sync.WaitGroup
	for _, id := range at {
		calls.Go(func() { t.countAt(id, request) })
	}
	calls.Wait()
}

func (t *Table) beginCount() (partitions []uint32, at []replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	partitions, t.census.partitions = t.census.partitions, nil
	return partitions, t.census.at
}

func (t *Table) endCount(partitions []uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range partitions {
		t.census.open[p]--
	}
}

func (t *Table) countAt(id replica.Incarnation, request []byte) {
	if usages, err := t.Call(id, CensusKind, request); err == nil {
		_, _ = t.mergeUsages(usages, t.Now()) // the next renewal repeats what is unreadable
	}
}

func (t *Table) answerCensus(payload []byte, now clock.Instant) (usages []byte, err error) {
	var request pb.Partitions
	if err := proto.Unmarshal(payload, &request); err != nil {
		return nil, fmt.Errorf("slots: %w", err)
	}
	for _, p := range slices.Compact(slices.Sorted(slices.Values(request.Numbers))) {
		if p >= ring.Partitions {
			return nil, fmt.Errorf("slots: partition %d of %d", p, ring.Partitions)
		}
		usages = t.Append(usages, int(p), now)
	}
	return usages, nil
}
