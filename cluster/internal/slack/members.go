package slack

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/store"
)

// members is an immutable list of the replicas that share the slack.
type members struct {
	ids  []replica.Incarnation // sorted
	self int                   // index of this replica in ids, or -1
}

// SetMembers sets the replicas that share the slack. If this replica isn't one of them, it has no
// allowance.
func (t *Table) SetMembers(ids []replica.Incarnation) {
	ids = slices.Sorted(slices.Values(ids))
	t.members.Store(&members{ids, slices.Index(ids, t.config.Self)})
}

// allowance returns this replica's part of the slack of a key. The parts of all members add up to
// the slack.
//
// The remainder of the division goes, one token each, to the members whose IDs follow the key's
// digest, as in consistent hashing. With a slack of 10 and 4 members, the first two after the
// digest get 3 tokens, and the other two get 2. So when a replica joins, no other allowance grows,
// and when one leaves, the others gain only what it had. If digest % N chose the first member, each
// change of the members would move the remainder to other replicas, which could spend it again.
func (m *members) allowance(slack int64, d store.Digest) int64 {
	if m.self < 0 {
		return 0
	}
	n := int64(len(m.ids))
	first, _ := slices.BinarySearch(m.ids, replica.Incarnation(d.Hi))
	rank := (int64(m.self-first) + n) % n
	if rank < slack%n {
		return slack/n + 1
	}
	return slack / n
}

// maxWarnings bounds the number of rules that WarnIfTooSmall warns about.
const maxWarnings = 128

// warnings is the set of rule names that WarnIfTooSmall has already logged.
type warnings struct {
	rules sync.Map
	count atomic.Int64
}

// WarnIfTooSmall logs a warning, once per rule, if the slack is too small to give each replica a
// token.
func (t *Table) WarnIfTooSmall(rule string, slack int64) {
	replicas := len(t.members.Load().ids)
	if slack >= int64(replicas) || t.warnings.count.Load() >= maxWarnings {
		return
	}
	if _, isKnown := t.warnings.rules.LoadOrStore(rule, nil); isKnown {
		return
	}
	t.warnings.count.Add(1)
	t.config.Log.Warn("the slack of a rule is smaller than the number of replicas, so many requests still wait for the owner; raise it to at least one token per replica",
		"rule", rule, "slack", slack, "replicas", replicas)
}
