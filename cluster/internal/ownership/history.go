package ownership

import (
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
)

// This file answers one question: do these buckets descend from those?
//
// A life of a partition begins with a claim, and goes on through any number of transfers. It has one
// owner at a time, so its copies form a line, and a later position contains all earlier ones. But a
// claim can't know that the last owner is really gone: it may go on beyond a network split. So
// positions of different lives can't be compared, and buckets carry the last position of each life that
// went into them. That is a version vector (Parker and others, Detection of Mutual Inconsistency in
// Distributed Systems, 1983).

// position identifies a copy of a partition.
type position struct {
	life    handoff.Version // of the claim that began the life
	version handoff.Version // of the owner
	seq     uint64          // counts the copies
}

// after reports whether p was made by a later owner than q, or later by the same owner. Only within
// one life does that mean that p contains q.
func (p position) after(q position) bool {
	if p.version == q.version {
		return p.seq > q.seq
	}
	return p.version.After(q.version)
}

// lineage says where buckets come from.
type lineage struct {
	position position // zero if the buckets come from no owner
	past     history  // of other lives than position.life
	// incomplete says that some buckets of the position are missing, for lack of room.
	incomplete bool
}

func (l lineage) isBlank() bool { return l.position == position{} }

// history returns all that the buckets are known to contain.
func (l lineage) history() history {
	if l.incomplete {
		return nil
	}
	return append(history{l.position}, l.past...)
}

// history has the last known position in each of some lives, recent lives first. It is immutable.
type history []position

// maxLives bounds a history. Buckets from a forgotten life are merged like those of a second owner.
const maxLives = 8

// contains reports whether the history has all changes up to each of the positions.
func (h history) contains(positions ...position) bool {
	for _, q := range positions {
		covers := func(p position) bool { return p.life == q.life && !q.after(p) }
		if !slices.ContainsFunc(h, covers) {
			return false
		}
	}
	return true
}

// learn adds the history of merged buckets to the past. Both histories take turns, so the oldest
// lives of both are forgotten first.
func (l *lineage) learn(other history) {
	united := history{l.position}
	for i := range max(len(other), len(l.past)) {
		for _, h := range []history{other, l.past} {
			if i < len(h) {
				united = united.with(h[i])
			}
		}
	}
	l.past = united[1:min(len(united), 1+maxLives)]
}

// with adds a position to a history that is not in use yet.
func (h history) with(q position) history {
	i := slices.IndexFunc(h, func(p position) bool { return p.life == q.life })
	if i < 0 {
		return append(h, q)
	}
	if q.after(h[i]) {
		h[i] = q
	}
	return h
}
