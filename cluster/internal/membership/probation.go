package membership

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/pb"
)

// A replica that starts just after a crash may be the same program, about to crash again. If it were assigned
// partitions at once, each attempt would restart the takeover, and none would finish it. So the others treat it like
// a replica that only asks, until it has answered for a moment. Meanwhile they take over among themselves.
//
// Each replica decides that for itself, and may have missed a crash. So one may give a newcomer buckets while the others
// keep it on probation. Its different view then stops their claims, and once it is gone, they would take over without
// those buckets. So a probation ends when the newcomer has buckets. It is asked whenever a holder has gone, and
// during the longer probation of a crash loop.

const (
	// probationTime is enough for gossip to spread a change, and for the claims that follow.
	probationTime = 700 * time.Millisecond
	// loopProbationTime is for a crash loop, in which a newcomer has crashed too. It is enough for a whole takeover.
	loopProbationTime = 3 * time.Second
	// crashMemory is the time after a crash in which newcomers are on probation.
	crashMemory = 10 * time.Second
)

// putOnProbation marks the members of the next roster that are on probation.
func (m *Membership) putOnProbation(last *Roster, next []*Member) {
	if !m.met.Load() { // then this replica is the newcomer
		return
	}
	now := m.config.Now()
	for _, crashed := range m.crashed(last, next) {
		if m.isPredecessor(crashed) && m.isNewCluster(last, next) {
			// After a restart of all, a replica with AskOnly still tells of the old ones, which then seem to crash.
			// Each new replica would put the others on probation, and own every partition.
			continue
		}
		m.afterCrash = now.Add(crashMemory)
		if crashed.joinedAfterCrash && now.Sub(crashed.seen) < crashMemory {
			m.inCrashLoop = now.Add(crashMemory)
		}
	}
	isAfterCrash, isInLoop := now < m.afterCrash, now < m.inCrashLoop
	var newcomers []*Member
	hasOtherTaker := false
	for _, member := range next {
		before := last.byID[member.ID]
		age := now.Sub(member.seen)
		// A loop that shows later extends no probation: replicas that have missed the first crash would differ all that time.
		member.joinedInLoop = isInLoop && (before == nil || before.joinedInLoop)
		isYoung := age < member.probationLength()
		// Gossip gives a crashed newcomer up in that time. If it doesn't, only our link to the newcomer is cut.
		mayHaveCrashed := !before.Reachable() && age < crashMemory
		// The local replica is missing from the last roster if another one had its name.
		isNewPeer := before == nil && member.ID != m.Self().ID
		startsAfterCrash := isNewPeer && isYoung && isAfterCrash
		staysOnProbation := before != nil && before.onProbation && (isYoung || mayHaveCrashed)
		member.joinedAfterCrash = startsAfterCrash || before != nil && before.joinedAfterCrash
		switch {
		case member.AskOnly:
		case startsAfterCrash, staysOnProbation: // also a leaver, whose different view would stop the claims too
			newcomers = append(newcomers, member)
		case member.Takes() && before.Reachable():
			hasOtherTaker = true
		}
	}
	if !hasOtherTaker {
		return // or a leaver would find nobody to take its partitions
	}
	hasLostHolder := slices.ContainsFunc(last.Members, func(member *Member) bool { return member.canHold() && !has(next, member.ID) })
	forAll(m, "probing", newcomers, func(member *Member) {
		shouldAsk := hasLostHolder || now.Sub(member.seen) >= probationTime
		hasBuckets := shouldAsk && m.hasBuckets(last.byID[member.ID])
		member.onProbation = !hasBuckets
	})
}

// probationLength returns the time of a newcomer's probation. A leaver takes no buckets, so nothing would end a long
// one, and a replica that has missed the crash loop would differ about it all that time.
func (m *Member) probationLength() time.Duration {
	if m.joinedInLoop && !m.Leaving {
		return loopProbationTime
	}
	return probationTime
}

// isPredecessor reports whether a crashed member may be from before a restart, and not have started with this replica.
func (m *Membership) isPredecessor(crashed *Member) bool {
	return !crashed.Peer.Health().WasConnected || m.isEstablished(crashed)
}

// isNewCluster reports whether the local replica has just started, has no buckets, and reaches no established member.
func (m *Membership) isNewCluster(last *Roster, next []*Member) bool {
	isSurvivor := func(member *Member) bool { return m.isEstablished(member) && last.byID[member.ID].Reachable() }
	return m.age() < formTime && !slices.ContainsFunc(next, isSurvivor) && !m.config.HasBuckets()
}

// holdingsKind is the kind of a call that asks for Config.HasBuckets.
const holdingsKind = uint8(pb.CallKind_CALL_HOLDINGS)

// hasBuckets reports whether a member says that it has buckets. The member may be nil.
func (m *Membership) hasBuckets(member *Member) bool {
	if !member.Reachable() {
		return false
	}
	ctx, cancel := m.config.Lag.WithTimeout(m.ctx, 2*m.probeInterval())
	defer cancel()
	var holdings pb.Holdings
	answer, err := member.Peer.Call(ctx, holdingsKind, nil)
	return err == nil && proto.Unmarshal(answer, &holdings) == nil && holdings.HasBuckets
}

func has(members []*Member, id replica.Incarnation) bool {
	return slices.ContainsFunc(members, func(member *Member) bool { return member.ID == id })
}

// crashed returns the members that could hold buckets and have vanished without a word, or seem to.
func (m *Membership) crashed(last *Roster, next []*Member) []*Member {
	return slices.DeleteFunc(slices.Clone(last.Members), func(member *Member) bool {
		if member.Peer == nil || member.AskOnly || m.known.hasAnnounced(member.ID) {
			return true
		}
		h := member.Peer.Health()
		return has(next, member.ID) && (!h.WasConnected || h.IsReachable())
	})
}
