package ownership

import (
	"errors"
	"maps"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/partition"
)

// losses has the partitions whose loss isn't logged yet.
type losses struct {
	count    int64           // with the logged ones
	blank    map[int]bool    // taken over without a copy, but a snapshot may still fill them
	unlogged map[error][]int // by reason
}

// loseUnlessSaved counts a loss, or first looks into the snapshots if they may have the partition. o.mu is held.
func (o *Ownership) loseUnlessSaved(i int, reason error) {
	if !o.Saves || !errors.Is(reason, partition.ErrNoCopy) {
		o.lose(i, reason)
		return
	}
	if o.losses.blank == nil {
		o.losses.blank = map[int]bool{}
	}
	o.losses.blank[i] = true
	o.Reload()
}

// Refill calls load, which should Restore the snapshots of all other replicas. Partitions
// that were taken over without a copy, and are in none of them, are lost. If load hasn't ended, that is
// still unknown, and another Refill must follow.
func (o *Ownership) Refill(load func() (hasEnded bool)) {
	o.mu.Lock()
	blank := slices.Collect(maps.Keys(o.losses.blank))
	o.mu.Unlock()
	if !load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, i := range blank {
		if o.losses.blank[i] {
			delete(o.losses.blank, i)
			o.lose(i, partition.ErrNoCopy)
		}
	}
}

// lose counts a partition that has lost some or all of its buckets. o.mu is held, so another
// goroutine writes the log.
func (o *Ownership) lose(i int, reason error) {
	o.losses.count++
	if o.losses.unlogged == nil {
		o.losses.unlogged = map[error][]int{}
		o.Go("logging lost partitions", o.logLosses)
	}
	o.losses.unlogged[reason] = append(o.losses.unlogged[reason], i)
}

func (o *Ownership) logLosses() {
	o.mu.Lock()
	unlogged := o.losses.unlogged
	o.losses.unlogged = nil
	o.mu.Unlock()
	for reason, partitions := range unlogged {
		slices.Sort(partitions)
		o.Log.Warn("partitions have lost their counts, so some keys start with full buckets and without their blocks",
			"reason", reason, "partitions", len(partitions), "first", partitions[:min(len(partitions), 10)])
	}
}
