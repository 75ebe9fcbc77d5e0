package slots

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/parallel"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/ring"
)

// When an owner crashes, the next owner must learn which requests are running, or it would grant
// their slots again. The next owner claims the partition by asking every member that can own
// partitions for its consent, and each of them sends its counts of running requests along with that
// consent. AskOnly replicas take no part in claims, so the new owner asks each of them separately
// for its counts. That is called a census, and the owner grants no slot until it ends. If the owner
// hands the partition over in the meantime, the next owner repeats the census.

// CensusTimeoutFactor is the timeout of a census call, as a multiple of Config.Timeout. The call
// may have to connect to a slow replica first. A replica that stays silent for longer is taken to
// be cut off, and the census ends without its counts.
const CensusTimeoutFactor = 4

// censusBatchDelay is how long a census waits for more partitions to join its batch.
const censusBatchDelay = 20 * time.Millisecond

// census tracks the censuses that are scheduled or running. Table.mu guards it.
type census struct {
	pending [ring.Partitions]int // number of unfinished censuses per partition
	// The next batch: the partitions to count and the replicas to ask. A takeover involves hundreds
	// of partitions, which share one call per replica.
	partitions []uint32
	replicas   []replica.Incarnation
}

// canGrant reports whether this replica may grant slots in a partition: it is the owner, and no
// census is pending. t.mu is held.
func (t *Table) canGrant(partition int) bool {
	return t.census.pending[partition] == 0 && t.Owned(partition)
}

// InCensus reports whether a census of the partition is in progress.
func (t *Table) InCensus(partition int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.census.pending[partition] > 0
}

// StartCensus asks the given replicas for their counts in a partition, in the background. Call it
// before Config.Owned becomes true.
func (t *Table) StartCensus(partition int, replicas []replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.census
	c.pending[partition]++
	// When joining a batch, ask the replicas of both lists. They can differ if one list came from a
	// former owner's unfinished census.
	if len(c.partitions) > 0 {
		replicas = slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.replicas, replicas))))
	}
	c.partitions, c.replicas = append(c.partitions, uint32(partition)), replicas
	if len(c.partitions) == 1 {
		t.Go("slots", t.runCensus)
	}
}

// runCensus collects the slot counts for the next batch of partitions. Batches run concurrently: a
// vanished replica holds up each batch until its timeout, and these waits must not add up.
func (t *Table) runCensus() {
	time.Sleep(censusBatchDelay)
	partitions, replicas := t.takeCensusBatch()
	defer t.endCensus(partitions)
	request := pb.Append(nil, &pb.Partitions{Numbers: partitions})
	parallel.Each(replicas, func(id replica.Incarnation) { t.fetchCounts(id, request) })
}

func (t *Table) takeCensusBatch() (partitions []uint32, replicas []replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	partitions, t.census.partitions = t.census.partitions, nil
	return partitions, t.census.replicas
}

func (t *Table) endCensus(partitions []uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range partitions {
		t.census.pending[p]--
	}
}

func (t *Table) fetchCounts(id replica.Incarnation, request []byte) {
	if counts, err := t.Call(id, CensusKind, request); err == nil {
		_, _ = t.mergeCounts(counts) // unreadable counts are skipped; the replica resends its counts each second
	}
}

func (t *Table) answerCensus(payload []byte) (counts []byte, err error) {
	var request pb.Partitions
	if err := proto.Unmarshal(payload, &request); err != nil {
		return nil, fmt.Errorf("slots: %w", err)
	}
	for _, p := range slices.Compact(slices.Sorted(slices.Values(request.Numbers))) {
		if p >= ring.Partitions {
			return nil, fmt.Errorf("slots: partition %d of %d", p, ring.Partitions)
		}
		counts = t.Append(counts, int(p))
	}
	return counts, nil
}
