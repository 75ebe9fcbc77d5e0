package limit

import (
	"math"
	"math/bits"
)

// GCRA is the algorithm of TokenBucket and LeakyBucket: the generic cell rate algorithm,
// ITU-T I.371, Annex A. The state of a bucket is one point in time, at which the bucket is
// full: State.FullAt minus State.Detail/tokens nanoseconds, without any rounding. Annex A calls
// this point the theoretical arrival time.
type GCRA struct {
	// LeaseTerm is the length of a lease in nanoseconds, or 0 if the limit is too low for leases. See package leases.
	LeaseTerm int64

	tokens, period uint64 // Count and Per without common divisors
	burst          int64
	one, all       span // the times in which one token and Burst tokens come back
}

// span is a length of time: nanos minus part/GCRA.tokens nanoseconds. part is below
// GCRA.tokens. So nanos is the length rounded up.
type span struct {
	nanos int64
	part  uint64
}

func newGCRA(s Spec) *GCRA {
	divisor, rest := uint64(s.Count), uint64(s.Per)
	for rest > 0 { // Euclid's algorithm
		divisor, rest = rest, divisor%rest
	}
	g := &GCRA{tokens: uint64(s.Count) / divisor, period: uint64(s.Per) / divisor, burst: s.Burst}
	g.one = g.span(bits.Mul64(1, g.period))
	g.all = g.span(bits.Mul64(uint64(s.Burst), g.period))
	if s.Kind == TokenBucket {
		g.LeaseTerm = g.leaseTerm()
	}
	return g
}

// Take is Part.Take in one step, for a request of at most Burst tokens.
func (g *GCRA) Take(s State, n, now int64) (next State, wait int64) {
	before := owed(s, now)
	after := g.add(before, g.cost(n))
	if wait = g.excess(after); wait > 0 {
		after = before
	}
	return g.state(after, now), wait
}

// Remaining returns the number of whole tokens in the bucket.
func (g *GCRA) Remaining(s State, now int64) int64 { return max(0, g.burst-g.used(owed(s, now))) }

func (g *GCRA) Wait(s State, n int64, t Time) int64 {
	return g.excess(g.add(owed(s, t.Now), g.cost(n)))
}

func (g *GCRA) Charge(s State, n int64, t Time) State {
	return g.state(g.add(owed(s, t.Now), g.cost(n)), t.Now)
}

// Refund gives back at most the share 1 - Age/T of the charge. T is the time in which an empty
// bucket becomes full. A busy bucket gets the share Age/T of its tokens back during the time Age,
// so these tokens must not come back again. A longer memory of charges would allow exact refunds,
// but a bucket has room for one point in time.
func (g *GCRA) Refund(s State, n int64, r Receipt, t Time) State {
	if r.Age >= g.all.nanos {
		return s
	}
	back, most := g.cost(n), g.cost(r.Tokens)
	// cost · Age/T = tokens · Age/burst. The right side needs no rounded T.
	if most.nanos -= mulDiv(g.used(most), r.Age, g.burst); most.nanos < back.nanos {
		back = most
	}
	if back.nanos <= 0 {
		return s
	}
	return g.state(g.sub(owed(s, t.Now), back), t.Now)
}

func (g *GCRA) Used(s State, t Time) int64 { return g.used(owed(s, t.Now)) }

func (g *GCRA) Convert(s State, from *Part, t Time) State {
	old, ok := from.Algorithm.(*GCRA)
	if !ok {
		return g.Charge(State{}, from.Used(s, t), t)
	}
	// The consumption is tokens + rest/old.period. Multiplied by g.period, the result is a time
	// in units of 1/g.tokens nanoseconds.
	tokens, rest := old.divide(owed(s, t.Now))
	hi, lo := bits.Mul64(rest, g.period)
	part, remainder := bits.Div64(hi, lo, old.period)
	if remainder > 0 {
		part++
	}
	hi, lo = bits.Mul64(tokens, g.period)
	lo, carry := bits.Add64(lo, part, 0)
	return g.state(g.span(hi+carry, lo), t.Now)
}

// owed returns the time until the bucket is full.
func owed(s State, now int64) span {
	if s.IsFull(now) {
		return span{}
	}
	return span{s.FullAt - now, s.Detail}
}

func (g *GCRA) state(owed span, now int64) State {
	return State{FullAt: add(now, owed.nanos), Detail: owed.part}
}

// cost returns the time in which n tokens come back.
func (g *GCRA) cost(n int64) span {
	if n == 1 {
		return g.one
	}
	return g.span(bits.Mul64(uint64(n), g.period))
}

// span converts a 128-bit number of 1/tokens nanoseconds. The result is at most maxFill.
func (g *GCRA) span(hi, lo uint64) span {
	if hi >= g.tokens {
		return span{nanos: maxFill}
	}
	nanos, rest := bits.Div64(hi, lo, g.tokens)
	switch {
	case nanos >= maxFill:
		return span{nanos: maxFill}
	case rest > 0:
		return span{int64(nanos) + 1, g.tokens - rest}
	}
	return span{nanos: int64(nanos)}
}

// used returns the number of tokens that come back in the time owed, rounded up.
func (g *GCRA) used(owed span) int64 {
	tokens, rest := g.divide(owed)
	if rest > 0 {
		tokens++
	}
	return int64(min(tokens, math.MaxInt64))
}

// divide returns the number of tokens that come back in the time owed: tokens + rest/period.
func (g *GCRA) divide(owed span) (tokens, rest uint64) {
	hi, lo := bits.Mul64(uint64(owed.nanos), g.tokens)
	lo, borrow := bits.Sub64(lo, owed.part, 0)
	if hi -= borrow; hi >= g.period {
		return math.MaxInt64, 0
	}
	return bits.Div64(hi, lo, g.period)
}

// excess returns how much longer a is than the time in which an empty bucket becomes full, in
// nanoseconds, rounded up. The result is 0 if a is not longer.
func (g *GCRA) excess(a span) int64 {
	if a.nanos < g.all.nanos { // usually; the branch is faster than the subtraction
		return 0
	}
	return max(0, g.sub(a, g.all).nanos)
}

func (g *GCRA) add(a, b span) span {
	sum := span{add(a.nanos, b.nanos), a.part + b.part}
	if sum.part >= g.tokens {
		sum.nanos--
		sum.part -= g.tokens
	}
	return sum
}

func (g *GCRA) sub(a, b span) span {
	difference := span{a.nanos - b.nanos, a.part - b.part}
	if a.part < b.part {
		difference.nanos++
		difference.part += g.tokens
	}
	return difference
}
