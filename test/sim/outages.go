package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file finds the tier of a burst, and the time for which each fault has its price. It reads
// only the schedule.

// Tier says which promises hold during a burst.
type Tier int

// The tiers. The documentation of the package says how each is judged.
const (
	NoFault Tier = iota
	OneFault
	OverlappingFaults
	tiers
)

// String returns the name of the tier.
func (t Tier) String() string { return [...]string{"no fault", "one fault", "overlapping faults"}[t] }

const (
	// movePeriod is the time in which partitions and copies follow a join or a leave.
	movePeriod = 3 * time.Second
	// reconnectDelay is the time in which replicas connect again after a silence.
	reconnectDelay = 4 * time.Second
	// readyDelay is the time in which a new replica becomes ready.
	readyDelay = time.Second
)

// outage is a fault or a change of the members, with the time to recover from it.
type outage struct {
	*fault
	span                        // until the cluster must have recovered
	situation promise.Situation // its row in the table of promises
}

// degrades reports whether the outage may keep an owner from answering.
func (o *outage) degrades() bool {
	return o.situation != promise.Healthy && o.situation != promise.MembersChange
}

// splits reports whether a key may have two owners.
func (o *outage) splits() bool { return o.situation == promise.Split }

func (o *outage) crashes() bool { return o.situation == promise.Crash }

func (o *outage) String() string { return fmt.Sprintf("%s %v %v", o.Kind, o.Nodes, o.span) }

// history is a round with its outages.
type history struct {
	*round
	outages []*outage // in the order of their beginnings
}

func (r *round) history() *history {
	h := &history{round: r}
	for _, f := range r.faults {
		if !f.isHarmless() {
			o := &outage{fault: f, situation: h.situationOf(f)}
			o.span = span{f.lasted.from, h.recoveredAt(o)}
			h.outages = append(h.outages, o)
		}
	}
	return h
}

// situationOf returns the row of the table for a fault.
func (h *history) situationOf(f *fault) promise.Situation {
	servers := h.servers(f.lasted)
	switch {
	case !f.isNetwork():
		return f.situation
	case f.isLink() && len(servers) > 2:
		return promise.Healthy // a third replica passes the requests on
	case f.maySplit() && slices.ContainsFunc(servers, f.hitsProcess):
		return promise.Split
	}
	return promise.SilentOwner
}

// recoveredAt returns the time from which all decisions must be exact again. This is the worst
// case; the budgets have the usual times.
func (h *history) recoveredAt(o *outage) time.Duration {
	switch {
	case o.situation == promise.MembersChange:
		return o.lasted.to + h.setup.stretch(movePeriod)
	case o.isNetwork() && !o.splits():
		return o.lasted.to + h.setup.stretch(reconnectDelay)
	}
	// Keys get no owner until a replica is up.
	recovery := span{o.lasted.to + h.setup.stretch(readyDelay), o.lasted.to + h.settlePeriod()}
	for len(h.upDuring(recovery)) == 0 && recovery.from < h.now() {
		recovery = span{recovery.from + time.Second, recovery.to + time.Second}
	}
	return recovery.to
}

// tier returns the tier of the round. Faults count as single if the cluster has had the time to
// recover between them.
func (h *history) tier() Tier {
	isFault := func(o *outage) bool { return !o.isNormal() }
	switch {
	case slices.ContainsFunc(h.outages, h.isCompounded):
		return OverlappingFaults
	case h.flooded.Load(), slices.ContainsFunc(h.outages, isFault):
		return OneFault
	}
	return NoFault
}

// isCompounded reports whether an outage meets more than the price of one fault allows for.
func (h *history) isCompounded(o *outage) bool {
	others := h.overlapping(o)
	switch {
	case h.flooded.Load(): // the memory stays full
		return true
	case o.situation != promise.CopiesLost && len(h.upDuring(o.lasted)) == 0:
		return true // nobody keeps the buckets
	case o.isNormal():
		return false
	case o.crashes(), o.isStorage(): // one fault, also during a deploy
		return slices.ContainsFunc(others, func(other *outage) bool { return !other.isNormal() })
	}
	return len(others) > 0
}

// overlapping returns the outages of other events in the time of o. Workers move no keys, and
// don't count.
func (h *history) overlapping(o *outage) []*outage {
	return filter(h.outages, func(other *outage) bool {
		isSameEvent := other.Event.String() == o.Event.String()
		return !isSameEvent && !other.is(workers) && other.overlaps(o.span)
	})
}

// end returns the time at which the last outage is over.
func (h *history) end() (end time.Duration) {
	for _, o := range h.outages {
		end = max(end, o.to)
	}
	return end
}

// servers returns the processes without AskOnly that have lived at some time in s.
func (h *history) servers(s span) []*process {
	return h.where(func(p *process) bool { return p.role != worker && p.life.overlaps(s) })
}

// upDuring returns the servers that have had the time to become ready before s, and outlast it.
func (h *history) upDuring(s span) []*process {
	return filter(h.servers(s), func(p *process) bool {
		isReady := p.life.from < h.loadBegan || p.life.from+h.setup.stretch(readyDelay) <= s.from
		return isReady && p.staysUntil() > s.to
	})
}

// filter returns the elements that match.
func filter[T any](all []T, matches func(T) bool) (found []T) {
	for _, x := range all {
		if matches(x) {
			found = append(found, x)
		}
	}
	return found
}
