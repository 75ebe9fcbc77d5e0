package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file says which outages touch a key. An outage excuses nothing about a call unless it hits the asker of
// that call, or an owner or a standby of its key.

// trial is the check of one key.
type trial struct {
	*history
	*key
	exposures  []*exposure
	losses     []loss
	charges    []*charge
	isExcess   map[*call]bool // see checkExcess
	violations []Violation
}

// exposure is an outage, as one key meets it.
type exposure struct {
	*outage
	holders     []string // the planned owners and standbys from the beginning of the episode to that of the outage
	hitsAHolder bool     // one of those, or a later one
}

// loss is a time in which a key may lose all copies of its buckets.
type loss struct {
	span                   // until the key has an owner again, and snapshots are read
	gone     time.Duration // the last copy is gone by then
	savedBy  time.Duration // the snapshots have what was copied by then; 0 without snapshots
	isLogged bool          // replicas survive that must count and log the loss
}

func (h *history) newTrial(k *key) *trial {
	t := &trial{history: h, key: k, isExcess: map[*call]bool{}}
	for _, o := range h.outages {
		// A replica that is cut off takes itself for the owner of every key. So only the other views count.
		later := h.holders(k, func(v *view) bool {
			return v.overlaps(span{o.episode.from, o.to}) && (!o.hits(v.seenBy) || v.from < o.from)
		})
		holders := h.holders(k, func(v *view) bool { return v.overlaps(span{o.episode.from, o.from}) })
		actual := o.holdersOf(k)
		hitsAHolder := o.Nodes == nil || k.workload.isAnyKey || slices.ContainsFunc(slices.Concat(later, actual), o.hits)
		t.exposures = append(t.exposures, &exposure{o, holders, hitsAHolder})
	}
	t.findLosses()
	t.findCharges()
	return t
}

func (x *exposure) touches(c *call) bool { return x.hitsAHolder || x.hitsProcess(c.asker) }

// touching returns the exposures that touch a call, in some time.
func (t *trial) touching(c *call, during span) []*exposure {
	return filter(t.exposures, func(x *exposure) bool {
		return x.overlaps(during) && x.situation != promise.MembersChange && x.touches(c)
	})
}

// mayDegrade reports whether the owner may have been out of reach for a call.
func (t *trial) mayDegrade(c *call) bool {
	// Slots and the reports of slack take no detour around a broken link.
	needsLink := t.isSlot() || t.rule.Slack() > 0 && c.method == settleMethod
	isExposed := slices.ContainsFunc(t.touching(c, c.span), func(x *exposure) bool { return x.degrades() || needsLink })
	return isExposed || c.isAtLeaver() || t.isLostDuring(c.span)
}

func (t *trial) isLostDuring(s span) bool {
	return slices.ContainsFunc(t.losses, func(l loss) bool { return l.overlaps(s) })
}

// after returns the time at which a message about a call has arrived, if it is sent at the given time and usually
// takes so long.
func (t *trial) after(c *call, sent, usually time.Duration) time.Duration {
	for {
		held := sent
		for _, x := range t.touching(c, span{sent, sent + usually}) {
			held = max(held, x.to+1)
		}
		for _, l := range t.losses { // below the minimum, the key may have no owner for long
			if l.overlaps(span{sent, sent + usually}) {
				held = max(held, l.to+1)
			}
		}
		if held == sent {
			return sent + usually
		}
		sent = held
	}
}

// outOfReach returns those of an exposure's holders that a replica may not reach during the exposure.
func (t *trial) outOfReach(x *exposure, from string) []string {
	return filter(x.holders, func(holder string) bool {
		return slices.ContainsFunc(t.outages, func(o *outage) bool {
			isGone := o.crashes() && o.hits(holder)
			// Behind a one-way link, a standby hears that it has a substitute, and drops its copy.
			hasLostSubstitute := x.is(oneWayLink) && x.hits(holder) && o.crashes() && o.from >= x.from+promise.SplitTime
			return o.overlaps(x.span) && (isGone || hasLostSubstitute || o.splits() && o.separates(from, holder))
		})
	})
}

// areAllHolders reports whether some of an exposure's holders may have had the only copies of the key.
func (t *trial) areAllHolders(x *exposure, some []string) bool {
	// A standby without room has no copy.
	lacksRoom := t.flooded.Load() || slices.ContainsFunc(t.outages, func(o *outage) bool { return o.is(smallReplica) && o.episode == x.episode })
	// The standby must be in another zone, if there has been one.
	steady := filter(t.servers(x.span), func(p *process) bool { return p.life.from < x.episode.from && p.staysUntil() >= x.from })
	hasOtherZone := x.from == x.episode.from && t.spansZones(namesOf(steady))
	return len(some) > 0 && (lacksRoom || t.spansZones(some) || len(some) == len(x.holders) && !hasOtherZone)
}

// mayStartFromZero reports whether a call may have been decided on a side of a split that lacks the key's count.
func (t *trial) mayStartFromZero(c *call) bool {
	asker := nameOf(c.asker.number)
	return slices.ContainsFunc(t.exposures, func(x *exposure) bool {
		if !x.splits() || !x.overlaps(c.span) {
			return false
		}
		deciders := []string{asker}
		if !x.is(split) || !x.lasted.covers(c.span) { // the asker may reach the other side before the counts have met
			sinceSplit := span{x.from, c.to} // a former holder may still have the partition
			deciders = append(deciders, t.holders(t.key, func(v *view) bool { return v.seenBy == asker && v.overlaps(sinceSplit) })...)
		}
		if isHealed := c.to > x.lasted.to; isHealed && !x.isAlone { // an asker whose owner has crashed follows any other
			deciders = namesOf(t.servers(c.span))
		}
		return slices.ContainsFunc(deciders, func(name string) bool {
			lacksCopies := t.areAllHolders(x, t.outOfReach(x, name)) && !t.isBelowMinimum(x, name)
			return lacksCopies || t.reachesOnlyNewcomers(x, name)
		})
	})
}

// reachesOnlyNewcomers reports whether a replica's side of a split may have no buckets yet, and is large enough to
// start without them.
func (t *trial) reachesOnlyNewcomers(x *exposure, name string) bool {
	isApart := func(p *process) bool { return x.separates(name, nameOf(p.number)) }
	onSide := slices.DeleteFunc(t.servers(x.span), isApart)
	return t.leavesNoServer(x, isApart) && len(onSide) >= max(1, t.setup.MinReplicas)
}

// isBelowMinimum reports whether a replica's side of a split is too small to start a partition from nothing.
func (t *trial) isBelowMinimum(x *exposure, name string) bool {
	onSide := filter(namesOf(t.servers(x.span)), func(other string) bool { return !x.separates(name, other) })
	return x.is(split) && x.isAlone && len(onSide) < t.setup.MinReplicas
}

// findLosses finds the restarts of all replicas, and the crashes of both owner and standby before a takeover.
func (t *trial) findLosses() {
	for _, x := range t.exposures {
		switch {
		case x.situation == promise.CopiesLost:
			t.addLoss(x, t.savedAtRestart(x))
		case x.crashes() && t.mayHitAllCopies(x):
			var savedBy time.Duration
			if t.setup.Disks == "shared" && !t.leavesOnlySmallReplica(x) { // a disk of its own is gone with the replica
				savedBy = t.savedBy(x.episode.from)
			}
			t.addLoss(x, savedBy)
		}
	}
}

// leavesOnlySmallReplica reports whether a replica without room runs during a crash, and no other one outlasts it.
// Then the snapshots that don't fit are lost too.
func (t *trial) leavesOnlySmallReplica(crash *exposure) bool {
	isSmall := func(p *process) bool { return p.role == smallServer }
	keepsBuckets := func(p *process) bool { return !isSmall(p) && t.isUp(p, crash.span) }
	servers := t.servers(crash.span)
	return slices.ContainsFunc(servers, isSmall) && !slices.ContainsFunc(servers, keepsBuckets)
}

func (t *trial) mayHitAllCopies(crash *exposure) bool {
	return t.areAllHolders(crash, t.crashedWith(crash, crash.holders)) ||
		t.leavesNoServer(crash, crash.hitsProcess) ||
		t.hitsActualHolders(crash)
}

// hitsActualHolders reports whether a crash hits the second of two replicas that had the buckets when the first
// one crashed.
func (t *trial) hitsActualHolders(crash *exposure) bool {
	// An owner chooses a standby in its own zone only if the other zones are silent or have no replica.
	isSilent := slices.ContainsFunc(t.overlapping(crash.outage), (*outage).isLongSilence)
	for _, first := range t.exposures {
		if !t.isRecentCrash(first.outage, crash) {
			continue
		}
		crashed := t.crashedWith(crash, first.holdersOf(t.key))
		mayShareZone := isSilent || !t.spansZones(t.settledServers(first.from))
		areTwo := t.spansZones(crashed) || mayShareZone && len(crashed) > 1
		if areTwo && slices.ContainsFunc(crashed, crash.hits) {
			return true
		}
	}
	return false
}

// settledServers returns the replicas that must have their partitions and copies just before some time.
func (h *history) settledServers(at time.Duration) []string {
	before := span{at - h.setup.stretch(moveTime), at - 1}
	return namesOf(filter(h.servers(before), func(p *process) bool { return h.isUp(p, before) }))
}

// leavesNoServer reports whether an outage hits all replicas that must have buckets, because the others have left or
// have only just started.
func (t *trial) leavesNoServer(x *exposure, hits func(*process) bool) bool {
	return !slices.ContainsFunc(t.servers(span{x.from, x.from}), func(p *process) bool { return !hits(p) && t.mustBeReady(p, x.from) })
}

// crashedWith returns those of the replicas that a crash hits, or a recent one.
func (t *trial) crashedWith(x *exposure, names []string) []string {
	return filter(names, func(name string) bool {
		return slices.ContainsFunc(t.outages, func(o *outage) bool { return t.isRecentCrash(o, x) && o.hits(name) })
	})
}

// isRecentCrash reports whether o is the crash x, or one so shortly before that the key may have no new standby.
func (t *trial) isRecentCrash(o *outage, x *exposure) bool {
	return o.crashes() && o.from <= x.lasted.to && x.from <= o.to+2*t.copyTime()
}

func (t *trial) addLoss(x *exposure, savedBy time.Duration) {
	survives := func(p *process) bool { return p.life.from < x.episode.from && p.staysUntil() > x.episode.to }
	l := loss{span: x.span, gone: x.lasted.to, isLogged: slices.ContainsFunc(t.servers(x.span), survives)}
	if t.isSaved() {
		l.savedBy = savedBy
	}
	for _, s := range t.shortages { // no replica starts a partition from nothing meanwhile
		if s.overlaps(l.span) {
			l.to = max(l.to, s.to)
		}
	}
	if t.setup.Disks != "" {
		l.to += promise.SaveTime // until the snapshots are read
	}
	for _, f := range t.faults {
		if f.isStorage() && f.lasted.overlaps(l.span) {
			l.to = max(l.to, f.lasted.to+t.settleTime())
		}
	}
	t.losses = append(t.losses, l)
}

// savedAtRestart returns the time up to which the snapshots have the copies, at a restart of all replicas.
func (t *trial) savedAtRestart(restart *exposure) time.Duration {
	storageFaults := filter(t.faults, func(f *fault) bool { return f.isStorage() && f.lasted.overlaps(restart.lasted) })
	delivered := restart.lasted.to + t.setup.stretch(readyTime) // the owners have what was restored
	for _, f := range storageFaults {
		delivered = max(delivered, f.lasted.to+promise.SaveTime) // a replica tries again as often as it saves
	}
	takesDisk := func(o *outage) bool {
		isRecent := o.from <= delivered && restart.from-o.to < promise.SaveTime
		return isRecent && (o.crashes() && t.setup.Disks == "own" || o.is(smallReplica)) // that may be alone for a moment
	}
	if t.setup.Disks == "" || slices.ContainsFunc(t.outages, takesDisk) {
		return 0
	}
	if restart.is(closeAll) && restart.isAlone && len(storageFaults) == 0 {
		return restart.from + t.copyTime()
	}
	return t.savedBy(restart.episode.from)
}

// savedBy returns the time up to which the snapshots have the copies, at the time now.
func (t *trial) savedBy(now time.Duration) time.Duration {
	for _, f := range slices.Backward(t.faults) {
		if f.isStorage() && f.lasted.from <= now && now <= f.lasted.to+t.settleTime() {
			now = f.lasted.from
		}
	}
	return now - promise.SaveTime + t.copyTime()
}

// describe names the outages that have touched a call or the key before it.
func (t *trial) describe(c *call) string {
	touching := filter(t.exposures, func(x *exposure) bool { return x.from <= c.to && x.touches(c) })
	if len(touching) == 0 {
		return "no fault has touched the key"
	}
	return fmt.Sprint("touched by ", touching)
}

// isUntouched reports whether no outage has touched a call or its key in some time.
func (t *trial) isUntouched(c *call, during span) bool {
	return len(t.touching(c, during)) == 0 && !t.isLostDuring(during)
}
