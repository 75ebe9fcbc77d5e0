package ownership

import "slices"

// history says which changes the buckets of a partition contain: the last known position in each life.
// Recent lives come first. A history is immutable.
//
// Versions begin anew after a restart of all replicas, and rise on both sides of a split. So only positions in
// one life can be compared. A history is a version vector (Parker and others, Detection of Mutual Inconsistency
// in Distributed Systems, 1983).
type history []position

// maxLives bounds a history. A snapshot from a forgotten life is merged like the buckets of a second owner.
const maxLives = 8

// history returns the history of the buckets here.
func (p *partition) history() history { return append(history{p.position}, p.past...) }

// history returns the history of the buckets in the copy.
func (s *snapshot) history() history { return append(history{s.position}, s.past...) }

// contains reports whether the history has all changes up to each of the positions.
func (h history) contains(positions ...position) bool {
	for _, q := range positions {
		if !slices.ContainsFunc(h, func(p position) bool { return p.life == q.life && !q.after(p) }) {
			return false
		}
	}
	return true
}

// learn adds the history of merged buckets to the past. Both histories take turns, so the oldest lives of
// both are forgotten first.
func (p *partition) learn(other history) {
	united := history{p.position}
	for i := range max(len(other), len(p.past)) {
		for _, h := range []history{other, p.past} {
			if i < len(h) {
				united = united.with(h[i])
			}
		}
	}
	p.past = united[1:min(len(united), 1+maxLives)]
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
