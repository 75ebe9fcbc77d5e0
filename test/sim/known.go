package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// knownBug is a bug that isn't fixed yet. It says what the bug does in the terms of the checker, which then judges
// everything else as strictly as before. So a known bug excuses only the keys and the time that it concerns.
type knownBug struct {
	name     string
	issue    int      // that will fix it
	schedule Schedule // shows it; after the fix, move it to TestRegressions

	// A bug has one or more of these.
	changeOutages func(*history)
	changeCharge  func(*trial, *charge)
	causes        func(*history, *Violation) bool
}

const ms = time.Millisecond

var known = []*knownBug{
	{
		name: "A1: TakeAll charges a request that another rule refuses", issue: 41,
		schedule: Story(Setup{Replicas: 3}, Event{At: 2000 * ms, Kind: "kill", Nodes: []int{1}}),
		changeCharge: func(t *trial, ch *charge) {
			isDeniedHere := ch.hasAnswer() && !ch.Allowed
			if ch.method != takeAllMethod || !ch.refused || isDeniedHere {
				return
			}
			ch.possible = span{ch.from, ch.to}
			if ch.hurried || ch.isAtLeaver() || !t.isUntouched(ch.call, span{ch.from, ch.to + changeTime}) {
				ch.possible.to = forever
			}
		},
	},
	{
		name: "A2: a late refund turns a refusal of TakeAll into an error", issue: 41,
		schedule: Story(Setup{Replicas: 3, Distance: 50 * ms}, Event{At: 2000 * ms, Kind: "all silent", For: 1000 * ms}),
		causes: func(_ *history, v *Violation) bool {
			if v.Promise != Degraded || v.call == nil || v.call.method != takeAllMethod {
				return false
			}
			mayMissOwner := v.call.isAtLeaver() || !v.trial.isUntouchedPair(v.call)
			return errors.Is(v.call.err, cluster.ErrNoOwner) && mayMissOwner
		},
	},
	{
		name: "A5: a refused request stays charged after a late answer", issue: 41,
		schedule: Story(Setup{Replicas: 3}, Event{Kind: "all slow", For: 3000 * ms, By: 40 * ms}),
		changeCharge: func(t *trial, ch *charge) {
			if ch.hasAnswer() && !ch.Allowed && t.mayHaveLateAnswer(ch.call) {
				ch.possible = span{ch.from, forever}
			}
		},
	},
	{
		name: "A6: the failure policy ignores the replica's own buckets and the owner's last denial", issue: 41,
		schedule: Story(Setup{Replicas: 3}, Event{At: 2000 * ms, Kind: "all silent", For: 500 * ms}),
		causes:   func(_ *history, v *Violation) bool { return v.Promise == Ignorant },
	},
	{
		name: "B1: a late charge counts tokens that have come back since", issue: 41,
		schedule: Story(Setup{Replicas: 3, Workers: 1}, Event{Kind: "split", Nodes: []int{4}, For: 6000 * ms}),
		changeCharge: func(t *trial, ch *charge) {
			if !ch.isExact() && !t.isUntouched(ch.call, span{ch.from, ch.to + t.reportTime()}) {
				ch.made.to = t.arrival(ch.call)
			}
		},
	},
	{
		name: "B2: below MinReplicas, the failure policy decides although the replica has the buckets", issue: 41,
		schedule: Story(Setup{Replicas: 3, MinReplicas: 3}, Event{Kind: "restart", Nodes: []int{1}, For: 2000 * ms}),
		changeOutages: func(h *history) {
			for _, s := range h.shortages {
				h.add(&outage{fault: &fault{Event: Event{Kind: "below MinReplicas"}, lasted: s}, span: s, situation: promise.SilentOwner})
			}
		},
	},
	{
		name: "B3: below MinReplicas, nobody takes over, so the next crash loses buckets", issue: 41,
		schedule: Story(Setup{Replicas: 3, MinReplicas: 3, Idle: true},
			Event{Kind: "kill and restart", Nodes: []int{1}, For: 61_000 * ms},
			Event{At: 60_000 * ms, Kind: "kill and restart", Nodes: []int{2}, For: 1000 * ms}),
		changeOutages: func(h *history) {
			for _, s := range h.shortages {
				h.delayTakeovers(s)
			}
		},
	},
	{
		name: "B5: workers that vanish delay a takeover", issue: 41,
		schedule: Story(Setup{Replicas: 3},
			Event{Kind: "workers", Nodes: []int{4, 5, 6, 7, 8, 9, 10, 11, 12, 13}, For: 1000 * ms},
			Event{At: 2000 * ms, Kind: "kill", Nodes: []int{2}}),
		changeOutages: func(h *history) {
			for _, f := range h.faults {
				if f.is(workers) {
					h.delayTakeovers(span{f.lasted.to, f.lasted.to + h.setup.stretch(promise.TakeoverTime) + probeTime*time.Duration(len(f.Nodes))})
				}
			}
		},
	},
	{
		name: "B6: a claim doesn't ask workers for their running requests", issue: 41,
		schedule: Story(Setup{Replicas: 3, Workers: 2}, Event{At: 5000 * ms, Kind: "kill", Nodes: []int{1}}),
		causes: func(_ *history, v *Violation) bool {
			if v.running == nil || v.call.Degraded {
				return false
			}
			isKnown := func(c *call) bool {
				return c.asker.role != worker || !slices.ContainsFunc(v.trial.touching(c, span{c.from, v.call.to}), (*exposure).degrades)
			}
			limit, _ := v.trial.rule.Concurrent()
			return int64(len(filter(v.running, isKnown))) < limit
		},
	},
	{
		name: "B7: a replica that crashes in a loop keeps its partitions from a takeover", issue: 41,
		schedule: Story(Setup{Replicas: 4}, Event{Kind: "crash loop", Nodes: []int{1}, For: 10_000 * ms}),
		changeOutages: func(h *history) {
			for _, o := range h.outages {
				if o.is(crashLoop) && !o.crashes() {
					h.delayTakeovers(o.span)
				}
			}
		},
	},
	{
		name: "a request misses the next owner of its key: between regions, and under a concurrency limit", issue: 41,
		schedule: Story(Setup{Replicas: 5, Workers: 2, Distance: 50 * ms},
			Event{Kind: "join", Nodes: []int{8}},
			Event{At: 100 * ms, Kind: "leave", Nodes: []int{1}}),
		causes: func(h *history, v *Violation) bool {
			isUnexcused := v.Promise == Degraded || v.Promise == Takeover
			if !isUnexcused || v.call == nil || !v.call.Degraded {
				return false
			}
			// A transfer takes several round trips, and gossip more than the owner waits for it.
			isMoving := func(x *exposure) bool { return x.overlaps(v.call.span) && (x.hitsAHolder || v.trial.isSlot()) }
			if h.setup.Distance > 0 && slices.ContainsFunc(v.trial.exposures, isMoving) {
				return true
			}
			// Acquire asks no standby, so only gossip tells it of the next owner.
			justBefore := span{v.call.from - time.Second, v.call.from}
			return v.trial.isSlot() && slices.ContainsFunc(v.trial.touching(v.call, justBefore), (*exposure).crashes)
		},
	},
	{
		name: "between regions, a request that is admitted during a takeover is charged twice", issue: 41,
		schedule: Schedule{Seed: 268, Setup: Setup{Replicas: 5, MinReplicas: 2, MemoryMiB: 4, Distance: 47 * ms, Light: true}, Bursts: []Burst{{
			{Kind: "leave", Nodes: []int{1}},
			{At: 151 * ms, Kind: "power loss", Nodes: []int{2, 3}},
			{At: 338 * ms, Kind: "join", Nodes: []int{6, 7}},
		}}},
		changeCharge: func(t *trial, ch *charge) {
			isReported := ch.BySlack || ch.Degraded
			if t.setup.Distance > 0 && isReported && slices.ContainsFunc(t.touching(ch.call, ch.span), (*exposure).crashes) {
				ch.most = max(ch.most, 2*ch.tokens)
			}
		},
	},
	{
		name: "D1: calls of a storage that hangs pile up", issue: 42,
		schedule: Story(Setup{Replicas: 2, Disks: "shared", Light: true}, Event{Kind: "hanging storage", For: 60_000 * ms}),
		causes:   func(_ *history, v *Violation) bool { return v.Promise == Growing && v.event == hangingDisks },
	},
}

// isUntouchedPair is isUntouched for both keys of a TakeAll.
func (t *trial) isUntouchedPair(c *call) bool {
	return t.isUntouched(c, c.span) && t.newTrial(c.other.key).isUntouched(c.other, c.span)
}

// add adds an outage.
func (h *history) add(o *outage) {
	for _, other := range h.overlapping(o) {
		other.isAlone = false
	}
	h.outages = append(h.outages, o)
}

// delayTakeovers lets the takeovers that are due in some time last until its end.
func (h *history) delayTakeovers(s span) {
	for _, o := range h.outages {
		if o.crashes() && o.overlaps(s) {
			o.to, o.isAlone = max(o.to, s.to), false
		}
	}
	for _, o := range h.outages {
		givesUp := o.leaver != nil && s.contains(o.from+promise.CloseTime-time.Second)
		if givesUp && slices.ContainsFunc(h.overlapping(o), (*outage).crashes) {
			o.situation = promise.Crash // with the last copies of the crashed owner
		}
	}
}
