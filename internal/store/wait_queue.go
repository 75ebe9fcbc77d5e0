package store

import "cmp"

// A waitQueue holds the callers that wait for one key, in the order of their positions. waiting.go says how
// the queue affects a request.
//
// A caller at any position may ask again, and the answer depends on the sum of the tokens that the callers
// ahead of it wait for. So the queue is a treap whose nodes keep the totals of their subtrees, and each
// operation takes O(log n) time (Seidel and Aragon, Randomized Search Trees, 1996).
type waitQueue struct {
	root        *place
	bySerial    map[uint64]*place
	lastArrival int64 // the latest position.arrived that the queue has seen
}

// A position orders the callers of a wait queue: by priority class, and within a class by arrival.
type position struct {
	class   uint64 // the priority class; see priorityClassOf
	arrived int64
	serial  uint64 // random; breaks a tie
}

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.class, q.class), cmp.Compare(p.arrived, q.arrived), cmp.Compare(p.serial, q.serial))
}

// A place is one caller in a wait queue, and a node of the treap.
type place struct {
	position
	tokens  int64
	due     int64 // when the caller was told to expect its turn
	expires int64 // when the caller is presumed dead, unless it has asked again

	left, right  *place
	subtree      total
	nextToExpire *place // the place of the subtree that expires first
}

// total is a number of waiting callers, and the sum of the tokens that they wait for.
type total struct{ callers, tokens int64 }

// has reports whether a place has the serial. q may be nil.
func (q *waitQueue) has(serial uint64) bool { return q != nil && q.bySerial[serial] != nil }

// put adds a place, or replaces the one with the same serial.
func (q *waitQueue) put(p *place) {
	q.remove(p.serial)
	before, rest := q.root.split(p.position)
	q.root = join(join(before, p.recount()), rest)
	q.bySerial[p.serial] = p
}

// remove removes the place with the serial, if there is one.
func (q *waitQueue) remove(serial uint64) {
	if p := q.bySerial[serial]; p != nil {
		q.root = q.root.without(p)
		delete(q.bySerial, serial)
	}
}

// removeExpired removes the places of callers that haven't asked again in time.
func (q *waitQueue) removeExpired(now int64) {
	for q.root != nil && q.root.nextToExpire.expires <= now {
		q.remove(q.root.nextToExpire.serial)
	}
}

// before returns the total of the places before a position. q may be nil.
func (q *waitQueue) before(at position) (sum total) {
	if q == nil {
		return sum
	}
	for p := q.root; p != nil; {
		if p.compare(at) >= 0 {
			p = p.left
			continue
		}
		sum.callers += p.left.total().callers + 1
		sum.tokens += p.left.total().tokens + p.tokens
		p = p.right
	}
	return sum
}

// callerAfter returns the first caller that the given number of tokens can't serve, if they are handed out
// in the order of the queue, and the tokens that all earlier callers need. If three callers wait for 5
// tokens each, callerAfter(7) returns the second caller and 5. The place is nil if the tokens serve
// everybody.
func (q *waitQueue) callerAfter(tokens int64) (p *place, before int64) {
	for p = q.root; p != nil; {
		switch start := before + p.left.total().tokens; {
		case tokens < start:
			p = p.left
		case tokens < start+p.tokens:
			return p, start
		default:
			p, before = p.right, start+p.tokens
		}
	}
	return nil, before
}

// total returns the total of a subtree, which may be nil.
func (p *place) total() total {
	if p == nil {
		return total{}
	}
	return p.subtree
}

// recount recomputes p.subtree and p.nextToExpire from the children of p, and returns p.
func (p *place) recount() *place {
	p.subtree, p.nextToExpire = total{1, p.tokens}, p
	for _, child := range [...]*place{p.left, p.right} {
		if child == nil {
			continue
		}
		p.subtree.callers += child.subtree.callers
		p.subtree.tokens += child.subtree.tokens
		if child.nextToExpire.expires < p.nextToExpire.expires {
			p.nextToExpire = child.nextToExpire
		}
	}
	return p
}

// split divides a subtree into the places before a position, and the rest.
func (p *place) split(at position) (before, rest *place) {
	switch {
	case p == nil:
		return nil, nil
	case p.compare(at) < 0:
		p.right, rest = p.right.split(at)
		return p.recount(), rest
	}
	before, p.left = p.left.split(at)
	return before, p.recount()
}

// join joins two subtrees. All places of a must come before those of b. A treap needs a random heap
// priority in each node to stay balanced, and the serials serve as those.
func join(a, b *place) *place {
	switch {
	case a == nil || b == nil:
		return cmp.Or(a, b)
	case a.serial > b.serial:
		a.right = join(a.right, b)
		return a.recount()
	}
	b.left = join(a, b.left)
	return b.recount()
}

// without removes the place gone from the subtree p, which must contain it, and returns the new root.
func (p *place) without(gone *place) *place {
	switch {
	case p == gone:
		return join(p.left, p.right)
	case gone.compare(p.position) < 0:
		p.left = p.left.without(gone)
	default:
		p.right = p.right.without(gone)
	}
	return p.recount()
}
