package dashboard

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/ring"
)

// journal turns a series of observations into lines of the page's log, such as "replica-2 has joined,
// after 1.0 s". It knows nothing of the commands. It remembers only the latest change of each replica
// and of the network. For example, if a killed replica starts again before the failover has finished,
// the journal logs the join, and never the failover.
//
// It also remembers the stopped and killed replicas, so that the page can start them again. It is
// not safe for concurrent use.
type journal struct {
	records map[int]*record // by the replica's number
	isSplit bool
	network change // the latest start or end of a split

	wasDivided bool // the running replicas were split or apart, and haven't settled since
}

// record is what the journal knows of the latest replica with a number.
type record struct {
	replicaState // as last observed
	state        state
	change       change // the replica's start, or later its stop or crash
	sentAtStop   int64  // OwnershipStatus.Sent before the replica began to leave
}

// change is something that the cluster needs time to react to.
type change struct {
	time      time.Duration
	isPending bool // the outcome isn't logged yet
}

// state is the state of a replica, in the page's words.
type state string

const (
	joining state = "joining"
	ready   state = "ready"
	frozen  state = "frozen"
	leaving state = "leaving"
	stopped state = "stopped"
	killed  state = "killed"
)

func (s state) hasEnded() bool { return s == stopped || s == killed }

func stateOf(r replicaState) state {
	switch {
	case r.Leaving:
		return leaving
	case r.Frozen:
		return frozen
	case r.metrics.Ready:
		return ready
	}
	return joining
}

// line is an event without its time. The kind is "effect" for the cluster's reaction to a change, or
// else names the change, such as "kill". The lines of changes also label the chart, so keep their texts
// short.
type line struct{ kind, text string }

func effect(format string, args ...any) line { return line{"effect", fmt.Sprintf(format, args...)} }

// finish ends a change, and returns a line with its outcome and its duration.
func (c *change) finish(now time.Duration, outcome string) line {
	c.isPending = false
	return effect("%s, after %s", outcome, formatDuration(now-c.time))
}

// newJournal returns a journal that knows the replicas of o, and logs no start for them.
func newJournal(o observation) journal {
	j := journal{records: map[int]*record{}}
	for _, r := range o.replicas {
		j.records[r.Number] = &record{replicaState: r, state: stateOf(r)}
	}
	return j
}

// advance takes the next observation, and returns what has happened since the previous one.
func (j *journal) advance(o observation, now time.Duration) []line {
	switch o.unityOfRunning() {
	case split, apart:
		j.wasDivided = true
	case settled:
		j.wasDivided = false
	}
	return slices.Concat(
		j.noteEnds(o, now), j.noteRunning(o, now),
		j.reportFailovers(o, now), j.reportJoins(o, now), j.reportNetwork(o, now),
	)
}

// unity returns the unity of o, the latest observation, as the page shows it. After a split, the replicas
// first list each other as members, and only later agree on one owner for each partition. In between, o
// alone looks like any other change, although both sides still decide separately.
func (j *journal) unity(o observation) unity {
	u := o.unity()
	if u == changing && j.wasDivided {
		return merging
	}
	return u
}

// sorted returns the records by number.
func (j *journal) sorted() []*record {
	return slices.SortedFunc(maps.Values(j.records), func(a, b *record) int { return a.Number - b.Number })
}

// noteEnds updates the records of the replicas that have vanished from o.
func (j *journal) noteEnds(o observation, now time.Duration) (lines []line) {
	for _, r := range j.sorted() {
		switch {
		case o.has(r.replicaState), r.state.hasEnded():
		case r.Killed():
			// A failover is pending only if the replica owned partitions.
			r.state, r.change = killed, change{now, r.status.Ownership.Owned > 0}
		default:
			if r.state != leaving { // it has left between two observations
				r.noteLeaving(now)
			}
			r.state = stopped
			lines = append(lines, r.change.finish(now, r.describeHandoff(r.Node.Status().Ownership)))
		}
	}
	return lines
}

func (r *record) noteLeaving(now time.Duration) {
	r.change, r.sentAtStop = change{now, true}, r.status.Ownership.Sent
}

// describeHandoff says what has become of the counts of a stopped replica, given its final status.
func (r *record) describeHandoff(final cluster.OwnershipStatus) string {
	hasSent, hasKept := final.Sent > r.sentAtStop, final.Owned+final.Sending > 0
	switch {
	case hasSent && hasKept:
		return r.status.Name + " has left before it could hand all its counts over"
	case hasSent:
		return r.status.Name + " has handed its counts over and left"
	case hasKept:
		return r.status.Name + " has left, and nobody could take its counts"
	}
	return r.status.Name + " has left"
}

// noteRunning updates the records of the replicas in o.
func (j *journal) noteRunning(o observation, now time.Duration) (lines []line) {
	for _, observed := range o.replicas {
		r := j.records[observed.Number]
		if r == nil || r.Node != observed.Node {
			r = &record{change: change{now, true}}
			j.records[observed.Number] = r
		}
		if r.Frozen && !observed.Frozen {
			lines = append(lines, line{"thaw", observed.status.Name + " runs again"})
		}
		if observed.Leaving && r.state != leaving {
			r.noteLeaving(now)
		}
		r.replicaState, r.state = observed, stateOf(observed)
	}
	return lines
}

// majorityGone explains a slow failover. Usually the survivors confirm a crash quickly among themselves
// (the roll call of package membership). A replica that reaches only a minority might be on the small
// side of a split, so it waits for gossip to declare the crash instead. Gossip is slower still while it
// lists replicas that ended earlier, because it waits for those replicas to confirm the suspicion.
const majorityGone = "most replicas are gone, which looks like a split, so the rest wait longer: soon after another crash, 10 s or more"

// reportFailovers reports on the killed replicas whose partitions have no new owners yet. It has one
// line for the replicas that were killed together.
func (j *journal) reportFailovers(o observation, now time.Duration) (lines []line) {
	for side := range 2 {
		dead := slices.DeleteFunc(j.sorted(), func(r *record) bool {
			return r.state != killed || !r.change.isPending || o.sides[r.status.Name] != side
		})
		names := map[time.Duration][]string{} // by the time of the crash
		for _, r := range dead {
			names[r.change.time] = append(names[r.change.time], r.status.Name)
		}
		survivors := o.side(side)
		isOver := len(survivors) == 0 || survivors.hasConverged()
		for _, r := range dead {
			r.change.isPending = !isOver
		}
		for _, crash := range slices.Sorted(maps.Keys(names)) {
			victims := strings.Join(names[crash], ", ")
			switch {
			case len(survivors) == 0:
				lines = append(lines, effect("nobody on its side of the split is left to take over from %s", victims))
			case isOver:
				lines = append(lines, effect("the others have taken over from %s, after %s", victims, formatDuration(now-crash)))
			case crash == now && len(dead) > len(survivors):
				lines = append(lines, effect(majorityGone))
			}
		}
	}
	return lines
}

// reportJoins reports the started replicas that have got their share of the partitions.
func (j *journal) reportJoins(o observation, now time.Duration) (lines []line) {
	for _, r := range j.sorted() {
		if r.state != ready || !r.change.isPending {
			continue
		}
		switch side := o.sideOf(r.replicaState); {
		case !side.hasConverged():
		case len(side) == 1:
			lines = append(lines, r.change.finish(now, r.status.Name+" is ready, and counts alone"))
		default:
			lines = append(lines, r.change.finish(now, r.status.Name+" has joined"))
		}
	}
	return lines
}

// reportNetwork reports when the replicas have adapted to the start or the end of a split.
func (j *journal) reportNetwork(o observation, now time.Duration) []line {
	if o.isSplit() != j.isSplit {
		j.isSplit, j.network = o.isSplit(), change{now, true}
	}
	switch first, second := o.side(0), o.side(1); {
	case !j.network.isPending:
	case o.emptySide() != "":
		j.network.isPending = false // one side has ended before it could decide alone
	case o.unity() == settled:
		return []line{j.network.finish(now, "all replicas share the limit again")}
	case o.sidesDecideAlone():
		sides := strings.Join(first.names(), ", ") + " | " + strings.Join(second.names(), ", ")
		return []line{j.network.finish(now, sides+": each side decides alone")}
	}
	return nil
}

// statuses describes all replicas by number, including the stopped and killed ones.
func (j *journal) statuses(o observation) (all []replicaStatus) {
	for _, r := range j.sorted() {
		s := replicaStatus{Number: r.Number, Name: r.status.Name, Zone: r.Zone, Address: r.Address, Side: o.sides[r.status.Name], State: r.state}
		if !r.state.hasEnded() {
			s.Share = float64(r.status.Ownership.Owned) / ring.Partitions
		}
		all = append(all, s)
	}
	return all
}

// formatDuration formats a duration as "250 ms" or "1.3 s".
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", max(d, pollInterval).Round(10*time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
