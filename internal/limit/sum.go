package limit

// This file subtracts and adds buckets, for the merge after a network split. Wherever the result is in
// doubt, it has the lower usage, so that no key is denied for tokens that it never used.

// summable is an Algorithm whose states can be subtracted and added.
type summable interface {
	// minus returns a state with the tokens that s has beyond base. s is not full, but base may be.
	minus(s, base State, t Time) State
	// plus returns s with the tokens of other, up to the capacity. Neither is full or used up.
	plus(s, other State, t Time) State
}

// summable returns the bucket's algorithm if its usage can be added up. The usage of a leaky bucket
// can't. A cancelled turn is refunded only if it is the last in the bucket's queue, and after adding
// the other side's tokens to the queue, no caller's turn would be the last.
func (b Bucket) summable() (_ summable, ok bool) {
	algorithm, ok := b.Part.Algorithm.(summable)
	return algorithm, ok && !b.Part.DelaysRequests()
}

// Minus returns a bucket with the tokens that were charged to b since it had the state base, which
// is the zero Bucket if it was full then. ok is false if these tokens are unknown, because the
// limit has changed or is a leaky bucket. b must not have had a refund or a reset in between.
func (b Bucket) Minus(base Bucket, t Time) (_ Bucket, ok bool) {
	if b.IsFull(t.Now) {
		return Bucket{}, true
	}
	algorithm, ok := b.summable()
	switch {
	case !ok:
		return Bucket{}, false
	case base.Part == nil:
		return b, true
	case !b.HasLimit(base.Part):
		return Bucket{}, false
	}
	return Bucket{b.Part, algorithm.minus(b.State, base.State, t)}, true
}

// Plus returns b with the tokens of other, but with no more than its capacity, so a sum causes no
// debt. The result is b if the buckets have different limits, or are leaky buckets.
func (b Bucket) Plus(other Bucket, t Time) Bucket {
	switch {
	case other.IsFull(t.Now):
		return b
	case b.IsFull(t.Now):
		return other
	}
	algorithm, ok := b.summable()
	if !ok || !b.HasLimit(other.Part) {
		return b
	}
	if isUsedUp := max(b.Used(t), other.Used(t)) >= b.Part.Spec.Burst; isUsedUp {
		return b.Merge(other, t)
	}
	return Bucket{b.Part, algorithm.plus(b.State, other.State, t)}
}

// maxShift returns how far two copies of one bucket may be shifted against each other in time, by
// their transit between replicas or by a step of the wall clock.
func (s Spec) maxShift() int64 { return s.Per / 100 }

// minus subtracts the times until the buckets are full, and not their usages. Usages are rounded to
// whole tokens, so two copies of a bucket that nobody has charged could differ by a token.
func (g *gcra) minus(s, base State, t Time) State {
	beyond := g.sub(timeToFull(s, t.Now), timeToFull(base, t.Now))
	if beyond.nanos <= 0 {
		return State{}
	}
	return g.state(beyond, t.Now)
}

func (g *gcra) plus(s, other State, t Time) State {
	sum := g.add(timeToFull(s, t.Now), timeToFull(other, t.Now))
	if g.sub(sum, g.fullBurst).nanos > 0 {
		sum = g.fullBurst
	}
	return g.state(sum, t.Now)
}

// minus subtracts the usage that base has early in the current window of s, and not at t. The two
// copies may be shifted against each other, so at t the same window may have ended in base. Nothing
// would be subtracted then, and the old tokens would count as new charges.
func (f *fixedWindow) minus(s, base State, t Time) State {
	used, end := f.current(s, t)
	early := min(t.Now, f.endAfter(end, -1, t)+f.maxShift())
	return f.state(used-f.Used(base, Time{Now: early, Wall: t.Wall + early - t.Now}), end, t)
}

// plus keeps the window that ends first. That window began with the first request on either side, so it
// is the one that a cluster without a split would have opened.
func (f *fixedWindow) plus(s, other State, t Time) State {
	used, end := f.current(s, t)
	added, otherEnd := f.current(other, t)
	if f.FollowsWallClock() && f.isEarlierWindow(max(end-otherEnd, otherEnd-end)) {
		return s // the clocks of the two sides disagree about the current window
	}
	return f.state(used+min(added, f.Burst-used), min(end, otherEnd), t)
}

// minus subtracts the tokens that base has early in the current window of s, for the reason given at
// fixedWindow.minus.
func (w *slidingWindow) minus(s, base State, t Time) State {
	p := w.windowsAt(s, t)
	// Read base without windowsAt. That would treat base as empty once its previous window weighs less
	// than a token, although s may still hold the tokens of that window.
	shared := windowPair{previous: int64(base.Before), current: int64(base.Detail)}
	begin := base.FullAt - w.elapsedAtUsage(shared, 0)
	shared.elapsed = max(0, t.Now-p.elapsed+w.maxShift()-begin)
	shared = w.advance(shared, shared.elapsed/w.Per)
	p.previous, p.current = max(0, p.previous-shared.previous), max(0, p.current-shared.current)
	return w.state(p, t)
}

// plus keeps the window boundaries of the side whose current window began first. Its windows also end
// first, so no token comes back later than it would have on its own side.
func (w *slidingWindow) plus(s, other State, t Time) State {
	sum, added := w.windowsAt(s, t), w.windowsAt(other, t)
	sum.elapsed = max(sum.elapsed, added.elapsed)
	room := func() int64 { return w.Count - w.Used(w.state(sum, t), t) }
	sum.current += min(added.current, room())
	sum.previous += max(0, min(added.previous, room(), w.Count-sum.previous))
	return w.state(sum, t)
}

// minus removes one token from s for each token of base, matching them by their times. The tokens of
// base aren't always the oldest in s, because AddLate inserts tokens at the times when they were
// admitted.
func (l *slidingLog) minus(s, base State, t Time) State {
	log := l.unexpired(s, t)
	shared := l.unexpired(base, Time{Now: t.Now - l.maxShift()})
	var beyond Log
	for i, charged := range log {
		hasSpareTokens := len(log)-i > len(shared)
		if len(shared) == 0 || hasSpareTokens && charged < shared[0]-l.maxShift() {
			beyond = append(beyond, charged)
		} else {
			shared = shared[1:]
		}
	}
	return l.state(beyond)
}

func (l *slidingLog) plus(s, other State, t Time) State {
	return l.AddLate(s, other, l.Used(other, t), t)
}

// IsLargeStep reports whether a step of the wall clock, in nanoseconds, shifts the limit's windows so
// far that Minus could take a window and its earlier copy for two different windows.
func (p *Part) IsLargeStep(step int64) bool { return max(step, -step) > p.Spec.maxShift() }
