package partition

import (
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

// peers is what a replica knows about the other replicas.
type peers struct {
	view         *replica.View                         // never nil
	departed     map[replica.Incarnation]clock.Instant // when each former member departed
	joined       map[replica.Incarnation]clock.Instant // when each member joined, except those in our first view
	failingSince map[replica.Incarnation]clock.Instant // since when all calls to each member have failed
	cachedHealth *clusterHealth                        // cached result of currentHealth, or nil
}

func newPeers(self replica.Incarnation) peers {
	type times = map[replica.Incarnation]clock.Instant
	return peers{view: &replica.View{Self: self}, departed: times{}, joined: times{}, failingSince: times{}}
}

// SetView sets the members and the assigned owners, and fills in Self. From the first view on, the
// replica claims partitions without an owner. So a joining replica must not call SetView before the
// end of its search for a cluster.
//
// The result is false if only replicas with AskOnly have changed. Such a view doesn't restart the
// running claims, because those replicas may come and go so often that no claim would ever finish.
func (t *Table) SetView(v replica.View, now clock.Instant) (hasChanged bool) {
	t.now = now
	last := t.View()
	t.recordDepartures(last, &v)
	t.recordJoins(last, &v)
	v.Self, v.Departed = t.Self, map[replica.Incarnation]bool{}
	for m := range t.departed {
		v.Departed[m] = true
	}
	t.latestView.Store(&v)
	t.view = &v
	if last != nil && v.SamePlacement(last) {
		return false
	}
	t.RememberView(&v)
	t.expiry.Store(int64(now.Add(routeTTL)))
	t.cachedHealth = nil
	allHadOwners := true
	for i := range t.partitions {
		p := &t.partitions[i]
		allHadOwners = allHadOwners && p.hadOwner
		t.update(p, (*partition).viewChanged)
		t.Redirect(i, t.Owner(i))
	}
	t.allHadOwners = t.allHadOwners || allHadOwners
	return true
}

// hasJoinedWithin reports whether a member has joined less than d ago.
func (s *shared) hasJoinedWithin(m replica.Incarnation, d time.Duration) bool {
	joined, hasJoined := s.joined[m]
	return hasJoined && s.now.Sub(joined) < d
}

// isReplaced reports whether a newer replica with the same name has replaced this one in the view.
func (s *shared) isReplaced() bool {
	return !slices.Contains(s.view.Members, s.Self) && !slices.Contains(s.view.AskOnly, s.Self)
}

// departedTTL is how long a departed replica is remembered, since its messages may still arrive.
const departedTTL = 10 * time.Minute

func (t *Table) recordDepartures(last, next *replica.View) {
	if last != nil {
		for _, m := range slices.Concat(last.Members, last.AskOnly) {
			t.departed[m] = t.now
		}
	}
	for i := range t.partitions { // a reporter may have departed before this replica joined
		for m := range t.partitions[i].lastReports {
			if _, isKnown := t.departed[m]; !isKnown {
				t.departed[m] = t.now
			}
		}
	}
	for _, m := range slices.Concat(next.Members, next.AskOnly) {
		delete(t.departed, m)
	}
	for m, since := range t.departed {
		if t.now.Sub(since) > departedTTL {
			t.forgetReplica(m)
		}
	}
}

func (t *Table) recordJoins(last, next *replica.View) {
	if last == nil {
		return
	}
	for _, m := range next.Members {
		if !slices.Contains(last.Members, m) {
			t.joined[m] = t.now
		}
	}
}

func (t *Table) forgetReplica(m replica.Incarnation) {
	delete(t.joined, m)
	delete(t.departed, m)
	delete(t.failingSince, m)
	for i := range t.partitions {
		delete(t.partitions[i].lastReports, m)
	}
}
