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
	places    [][]string        // at its beginning; see round.findBuckets
}

// record notes the beginning of a fault.
func (r *round) record(e Event, situation promise.Situation) *fault {
	places := r.findBuckets()
	r.mu.Lock()
	defer r.mu.Unlock()
	f := &fault{Event: e, situation: situation, lasted: span{r.now(), r.now()}, places: places}
	r.faults = append(r.faults, f)
	return f
}

// repair notes the end of a fault.
func (r *round) repair(f *fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f.lasted.to = r.now()
}

func (r *round) hasNetworkFault() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.faults, (*fault).isNetwork)
}

// hits reports whether the fault hits the replica with the name. An event without Nodes hits all.
func (f *fault) hits(name string) bool {
	return f.Nodes == nil || slices.ContainsFunc(f.Nodes, func(n int) bool { return nameOf(n) == name })
}

func (f *fault) is(kinds ...string) bool { return slices.Contains(kinds, f.Kind) }

func (f *fault) isLink() bool { return f.is(cutLink, oneWayLink, resetLink) }

func (f *fault) isStorage() bool { return f.is(slowDisks, failingDisks, hangingDisks) }

// isNetwork reports whether the fault delays or drops messages between living processes.
func (f *fault) isNetwork() bool { return f.isLink() || f.situation == promise.SilentOwner }

// isDelay reports whether all messages arrive, only later.
func (f *fault) isDelay() bool { return f.situation == promise.SilentOwner && f.By > 0 }

// addedRoundTrip returns the most that a delay adds to a round trip. A slow replica delays only what it sends.
func (f *fault) addedRoundTrip() time.Duration {
	if len(f.Nodes) == 1 {
		return f.By
	}
	return 2 * f.By
}

// isHarmless reports whether the fault changes neither the members nor the network.
func (f *fault) isHarmless() bool {
	return f.situation == promise.FullMemory || f.situation == promise.Healthy && !f.isLink()
}

// stopsGossip reports whether the others may take the replicas of the fault for dead.
func (f *fault) stopsGossip() bool {
	return f.is(split, flapping, paused) || f.isLink() || f.isDelay() && f.isLongSilence()
}

// silencesSlowReplica reports whether f silences the connections of a replica whose pings come too late because of
// another fault. Each fault alone leaves a sign of life, but both together leave none.
func (f *fault) silencesSlowReplica(slow *fault) bool {
	const pingTimeout = 100 * time.Millisecond
	missesPings := slow.isDelay() && 2*slow.By >= pingTimeout
	hitsSame := f.Nodes == nil || slow.Nodes == nil || slices.ContainsFunc(f.Nodes, func(n int) bool { return slices.Contains(slow.Nodes, n) })
	return !f.isDelay() && missesPings && hitsSame && f.lasted.overlaps(slow.lasted)
}

// isLongSilence reports whether the others may go on without the replicas of the fault.
func (f *fault) isLongSilence() bool {
	if f.isDelay() {
		return 4*f.By >= promise.SplitTime // a probe and its answer, a suspicion and its refutation
	}
	return f.isNetwork() && f.lasted.length() >= promise.SplitTime
}

// separates reports whether the fault may make the replica a go on without the replica b.
func (f *fault) separates(a, b string) bool {
	switch {
	case a == b:
		return false
	case f.is(split):
		return f.hits(a) != f.hits(b)
	case f.is(paused), f.isLink():
		return f.hits(b)
	}
	return f.hits(a) || f.hits(b)
}

func (f *fault) hitsProcess(p *process) bool {
	return f.Nodes == nil || slices.Contains(f.Nodes, p.number)
}
