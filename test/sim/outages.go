package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file says what the faults of a round excuse, and for how long. It reads only the schedule: no metric
// and no error of a replica can make an excuse larger.

const (
	// moveTime is the time in which partitions and copies follow a join or a leave.
	moveTime = 3 * time.Second
	// reconnectTime is the time in which replicas connect again after a silence.
	reconnectTime = 4 * time.Second
	// readyTime is the time in which a new replica becomes ready.
	readyTime = time.Second
)

// outage is a fault in view of the other faults.
type outage struct {
	*fault
	span                        // until the cluster must have recovered
	situation promise.Situation // its row in the table of promises
	isAlone   bool              // no other fault overlaps it, apart from workers
	episode   span              // of the faults that overlap it, those that overlap these, and so on
}

// degrades reports whether the outage may keep an owner from answering.
func (o *outage) degrades() bool {
	return slices.Contains([]promise.Situation{promise.SilentOwner, promise.Split, promise.Crash, promise.CopiesLost}, o.situation)
}

// splits reports whether a key may have two owners.
func (o *outage) splits() bool { return o.situation == promise.Split }

func (o *outage) crashes() bool { return o.situation == promise.Crash }

func (o *outage) String() string { return fmt.Sprintf("%s %v %v", o.Kind, o.Nodes, o.span) }

// history is all that a round's faults excuse.
type history struct {
	*round
	outages   []*outage
	shortages []span // no replica, or fewer than MinReplicas, may have answered; each lasts until the cluster has recovered
}

func (r *round) history() *history {
	h := &history{round: r}
	for _, f := range r.faults {
		if !f.isHarmless() {
			o := &outage{fault: f, situation: f.situation}
			o.span = span{f.lasted.from, f.lasted.to + h.recoveryTime(o)}
			h.outages = append(h.outages, o)
		}
	}
	// A worse situation takes longer, and can then overlap further faults.
	for range 2 {
		for _, o := range h.outages {
			o.isAlone = !slices.ContainsFunc(h.overlapping(o), func(other *outage) bool { return !other.is(workers) })
			o.situation = h.situationOf(o)
			o.to = o.lasted.to + h.recoveryTime(o)
		}
	}
	h.findShortages()
	h.recoverTogether()
	h.findEpisodes()
	return h
}

// overlapping returns the other outages in the time of o.
func (h *history) overlapping(o *outage) []*outage {
	return filter(h.outages, func(other *outage) bool { return other != o && other.overlaps(o.span) })
}

// situationOf returns the row of the table for a fault.
func (h *history) situationOf(o *outage) promise.Situation {
	servers := h.servers(o.lasted)
	switch {
	case o.leaver != nil && h.isHindered(o):
		return promise.Crash
	case !o.isNetwork():
		return o.situation
	case o.isLink() && o.isAlone && len(servers) > 2:
		return promise.Healthy // a third replica passes the requests on
	}
	// A partition gets a second owner only after a change of the members.
	changesMembers := func(other *outage) bool {
		startsOrEndsServer := !other.isNetwork() && !other.is(workers)
		if o.silencesSlowReplica(other.fault) {
			return true
		}
		return (other.stopsGossip() || startsOrEndsServer) && other.overlaps(span{o.from, o.lasted.to + reconnectTime/2})
	}
	hitsServer := slices.ContainsFunc(servers, func(p *process) bool { return o.hitsProcess(p) })
	if o.isLongSilence() && hitsServer && slices.ContainsFunc(h.outages, changesMembers) {
		return promise.Split
	}
	return promise.SilentOwner
}

// isHindered reports whether a leaver may have found nobody to take its partitions.
func (h *history) isHindered(leave *outage) bool {
	silences := filter(h.outages, func(o *outage) bool { return o.isLongSilence() && o.overlaps(leave.lasted) })
	canReceive := func(p *process) bool {
		return h.isUp(p, leave.lasted) && !slices.ContainsFunc(silences, func(o *outage) bool { return o.hitsProcess(leave.leaver) || o.hitsProcess(p) })
	}
	return !slices.ContainsFunc(h.servers(leave.lasted), canReceive)
}

// recoveryTime returns the time from the repair of a fault until all decisions must be exact again.
func (h *history) recoveryTime(o *outage) time.Duration {
	switch o.situation {
	case promise.MembersChange:
		return h.setup.stretch(moveTime)
	case promise.Healthy, promise.SilentOwner:
		return h.setup.stretch(reconnectTime)
	case promise.Split:
		if !o.is(split, flapping) && !o.isLink() && !o.isDelay() { // nobody has to search for the other side
			return h.setup.stretch(reconnectTime + moveTime)
		}
	case promise.Crash:
		if takeover, isPromised := h.takeoverTime(o); isPromised {
			return takeover
		}
		// Too few survive for a roll call, and gossip spends its probes on the incarnations of a loop.
		isInLoop := slices.ContainsFunc(h.faults, func(f *fault) bool {
			return f.is(crashLoop) && f.lasted.from < o.lasted.from && o.lasted.from < f.lasted.to
		})
		if isInLoop {
			return 2 * h.settleTime()
		}
	}
	return h.settleTime()
}

// takeoverTime counts all replicas that crash within the time of a takeover from each other.
func (h *history) takeoverTime(crash *outage) (_ time.Duration, isPromised bool) {
	longest := h.setup.stretch(promise.TakeoverTime)
	around := span{crash.from - longest, crash.from + longest}
	all := numbersOf(h.servers(span{crash.from, crash.from}))
	var crashed []int
	for _, f := range h.faults {
		if f.situation == promise.Crash && around.contains(f.lasted.from) {
			crashed = append(crashed, f.Nodes...)
		}
	}
	survivors := filter(all, func(n int) bool { return !slices.Contains(crashed, n) })
	crashed = slices.Compact(slices.Sorted(slices.Values(crashed)))
	askers := h.where(func(p *process) bool { return p.role == worker && p.life.contains(crash.from) })
	return promise.Takeover(h.setup.timeout(), len(survivors), len(survivors)+len(crashed), len(askers))
}

// recoverTogether makes outages last as long as the trouble of the network that overlaps them, and the other way
// round: no takeover time is promised without a working network.
func (h *history) recoverTogether() {
	for hasGrown := true; hasGrown; {
		hasGrown = false
		for _, o := range h.outages {
			for _, other := range h.overlapping(o) {
				if (o.isNetwork() || other.isNetwork()) && other.to > o.to {
					o.to, hasGrown = other.to, true
				}
			}
		}
	}
}

func (h *history) findEpisodes() {
	slices.SortStableFunc(h.outages, func(a, b *outage) int { return int(a.from - b.from) })
	for rest := h.outages; len(rest) > 0; {
		episode, n := rest[0].span, 1
		for ; n < len(rest) && rest[n].from <= episode.to; n++ {
			episode.to = max(episode.to, rest[n].to)
		}
		for _, o := range rest[:n] {
			o.episode = episode
		}
		rest = rest[n:]
	}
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

// isUp reports whether a process has had the time to become ready, and stays for some time.
func (h *history) isUp(p *process, during span) bool {
	return h.mustBeReady(p, during.from) && p.staysUntil() > during.to
}

func (h *history) mustBeReady(p *process, at time.Duration) bool {
	return p.life.from < h.loadBegan || p.life.from+h.setup.stretch(readyTime) <= at
}

func (h *history) findShortages() {
	minimum := max(1, h.setup.MinReplicas) // workers own nothing
	var spans []span
	const step = 100 * time.Millisecond
	for t, end := h.loadBegan, h.end(); t <= end; t += step {
		answers := func(p *process) bool {
			isHit := func(o *outage) bool {
				return o.isNetwork() && o.overlaps(span{t, t + step}) && o.hitsProcess(p)
			}
			lacksOthers := minimum > 1 && slices.ContainsFunc(h.outages, isHit)
			return h.isUp(p, span{t, t + step}) && !lacksOthers
		}
		if len(filter(h.servers(span{t, t}), answers)) >= minimum {
			continue
		}
		if len(spans) == 0 || spans[len(spans)-1].to < t {
			spans = append(spans, span{from: t})
		}
		spans[len(spans)-1].to = t + h.setup.stretch(reconnectTime)
	}
	h.shortages = spans
}

// spansZones reports whether the replicas are in several zones. Without zones, each replica is its own zone.
func (h *history) spansZones(names []string) bool {
	zones := map[string]bool{}
	for _, p := range h.where(func(p *process) bool { return slices.Contains(names, nameOf(p.number)) }) {
		if zone := h.setup.zone(p.number); zone != "" {
			zones[zone] = true
		} else {
			zones[nameOf(p.number)] = true
		}
	}
	return len(zones) > 1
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
