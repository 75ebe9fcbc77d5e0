package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// span is a time of the simulation, with both ends.
type span struct{ from, to time.Duration }

// forever is later than every time. Sums with it don't overflow.
const forever = time.Duration(math.MaxInt64 / 4)

func (s span) overlaps(o span) bool          { return s.from <= o.to && o.from <= s.to }
func (s span) contains(t time.Duration) bool { return s.from <= t && t <= s.to }
func (s span) covers(o span) bool            { return s.from <= o.from && o.to <= s.to }
func (s span) length() time.Duration         { return s.to - s.from }

func (s span) String() string {
	return fmt.Sprintf("from %v to %v", s.from.Truncate(time.Microsecond), s.to.Truncate(time.Microsecond))
}

// fault is a part of an event that has happened, such as the leave or the join of a restart.
type fault struct {
	Event
	situation promise.Situation // if the fault comes alone, and is short
	lasted    span              // until the repair
	leaver    *process          // if the fault is its Close
}

// record records the beginning of a fault.
func (r *round) record(e Event, situation promise.Situation) *fault {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := &fault{Event: e, situation: situation, lasted: span{r.now(), r.now()}}
	r.faults = append(r.faults, f)
	r.change(func() { r.mayHaveTallies = r.mayHaveTallies || f.mayCauseTakeover() })
	return f
}

// repair records the end of a fault.
func (r *round) repair(f *fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f.lasted.to = r.now()
}

func (r *round) hasFault(matches func(*fault) bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.faults, matches)
}

// rejoinInterval is less than the mean time in which a starved replica is given up and joins again.
const rejoinInterval = 20 * time.Second

// longestTransit returns for how long delays can have kept a bucket on its way. A slow replica passes
// it on each time that it joins again.
func (r *round) longestTransit() (sum time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.faults {
		if f.isDelay() {
			sum += f.By * (1 + f.lasted.length()/rejoinInterval)
		}
	}
	return sum
}

// hits reports whether the fault hits the replica with the name. An event without Nodes hits all.
func (f *fault) hits(name string) bool {
	return f.Nodes == nil || slices.ContainsFunc(f.Nodes, func(n int) bool { return nameOf(n) == name })
}

func (f *fault) is(kinds ...string) bool { return slices.Contains(kinds, f.Kind) }

func (f *fault) isLink() bool { return f.is(cutLink, oneWayLink, resetLink) }

func (f *fault) isStorage() bool { return f.is(slowDisks, failingDisks, hangingDisks) }

// isDelay reports whether the fault makes some hosts slow.
func (f *fault) isDelay() bool { return f.situation == promise.SilentOwner && f.By > 0 }

// isNetwork reports whether the fault delays or drops messages between living processes.
func (f *fault) isNetwork() bool { return f.isLink() || f.situation == promise.SilentOwner }

func (f *fault) hitsProcess(p *process) bool {
	return f.Nodes == nil || slices.Contains(f.Nodes, p.number)
}

// isHarmless reports whether the fault changes neither the members, the network nor the storage.
func (f *fault) isHarmless() bool {
	return f.situation == promise.FullMemory || f.situation == promise.Healthy && !f.isLink() && !f.isStorage()
}

// isNormal reports whether the event belongs to normal operation, such as a deploy.
func (f *fault) isNormal() bool { return f.situation == promise.MembersChange && !f.is(smallReplica) }

// mayCauseTakeover reports whether a partition may be claimed or merged because of the fault.
func (f *fault) mayCauseTakeover() bool { return !f.isHarmless() && !f.isNormal() }

// maySplit reports whether the others may go on without the replicas that the fault hits.
func (f *fault) maySplit() bool {
	if f.is(paused) {
		return f.lasted.length() >= 30*time.Second // until then a frozen member stays
	}
	if f.is(split, holdersSplit, flapping) || f.isLink() {
		return f.lasted.length() >= promise.SplitTimeout
	}
	return 4*f.By >= promise.SplitTimeout // two round trips
}
