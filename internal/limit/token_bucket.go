package limit

import (
	"math"
	"math/bits"
)

// gcra is the algorithm of TokenBucket and LeakyBucket: the generic cell rate algorithm,
// ITU-T I.371, Annex A. The state of a bucket is one point in time, at which the bucket is
// full: State.FullAt minus State.Detail/tokens nanoseconds, without any rounding. Annex A calls
// this point the theoretical arrival time.
type gcra struct {
	tokens, period      uint64 // Count and Per, reduced to lowest terms
	burst               int64
	oneToken, fullBurst span // the refill times of one token and of Burst tokens
}

// span is an exact duration: nanos minus fraction/gcra.tokens nanoseconds. fraction is below
// gcra.tokens, so nanos is the duration rounded up.
type span struct {
	nanos    int64
	fraction uint64
}

func newGCRA(s Spec) *gcra {
	divisor, rest := uint64(s.Count), uint64(s.Per)
	for rest > 0 { // Euclid's algorithm
		divisor, rest = rest, divisor%rest
	}
	g := &gcra{tokens: uint64(s.Count) / divisor, period: uint64(s.Per) / divisor, burst: s.Burst}
	g.oneToken = g.span(bits.Mul64(1, g.period))
	g.fullBurst = g.span(bits.Mul64(uint64(s.Burst), g.period))
	return g
}

func (g *gcra) TimeUntilUsage(s State, used int64, t Time) int64 {
	return max(0, g.sub(timeToFull(s, t.Now), g.refillTime(used)).nanos)
}

func (g *gcra) Charge(s State, n int64, t Time) State {
	return g.state(g.add(timeToFull(s, t.Now), g.refillTime(n)), t.Now)
}

// AddLate adds n tokens. The usage of late is rounded up to whole tokens, so a fraction of one of
// them may have come back already. That fraction isn't charged.
func (g *gcra) AddLate(s, late State, n int64, t Time) State {
	if n == 0 {
		return s
	}
	all := timeToFull(late, t.Now)
	back := g.sub(g.refillTime(g.used(all)), all)
	if back.nanos < 0 { // possible because refillTime is capped
		back = span{}
	}
	return g.state(g.add(timeToFull(s, t.Now), g.sub(g.refillTime(n), back)), t.Now)
}

// Refund gives back at most the fraction 1 - Age/T of the charge, where T is the time in which an
// empty bucket becomes full. The rest is assumed to have refilled already, and must not come back
// twice. This is an estimate, because a bucket doesn't store individual charges.
func (g *gcra) Refund(s State, n int64, r Receipt, t Time) State {
	if int64(r.Age) >= g.fullBurst.nanos {
		return s
	}
	back, most := g.refillTime(n), g.refillTime(r.Tokens)
	// Subtract the part of the charge that counts as refilled, which is most · Age/T. That equals
	// the tokens of the charge · Age/burst. This form avoids T, which is rounded to whole
	// nanoseconds.
	most.nanos -= mulDivCeil(g.used(most), int64(r.Age), g.burst)
	if most.nanos < back.nanos {
		back = most
	}
	if back.nanos <= 0 {
		return s
	}
	return g.state(g.sub(timeToFull(s, t.Now), back), t.Now)
}

func (g *gcra) Used(s State, t Time) int64 { return g.used(timeToFull(s, t.Now)) }

func (g *gcra) Convert(s State, from *Part, t Time) State {
	old, ok := from.Algorithm.(*gcra)
	if !ok {
		return g.Charge(State{}, from.Used(s, t), t)
	}
	// The usage is tokens + rest/old.period. Multiplied by g.period, the result is a time in units
	// of 1/g.tokens nanoseconds.
	tokens, rest := old.tokensIn(timeToFull(s, t.Now))
	hi, lo := bits.Mul64(rest, g.period)
	part, remainder := bits.Div64(hi, lo, old.period)
	if remainder > 0 {
		part++
	}
	hi, lo = bits.Mul64(tokens, g.period)
	lo, carry := bits.Add64(lo, part, 0)
	return g.state(g.span(hi+carry, lo), t.Now)
}

// timeToFull returns the time until the bucket is full.
func timeToFull(s State, now int64) span {
	if s.IsFull(now) {
		return span{}
	}
	return span{s.FullAt - now, s.Detail}
}

func (g *gcra) state(owed span, now int64) State {
	return State{FullAt: saturatingAdd(now, owed.nanos), Detail: owed.fraction}
}

// refillTime returns the time in which n tokens come back.
func (g *gcra) refillTime(n int64) span {
	if n == 1 {
		return g.oneToken
	}
	return g.span(bits.Mul64(uint64(n), g.period))
}

// span converts a 128-bit duration in units of 1/g.tokens nanoseconds to a span, capped at
// maxRefillNanos.
func (g *gcra) span(hi, lo uint64) span {
	if hi >= g.tokens {
		return span{nanos: maxRefillNanos}
	}
	nanos, rest := bits.Div64(hi, lo, g.tokens)
	switch {
	case nanos >= maxRefillNanos:
		return span{nanos: maxRefillNanos}
	case rest > 0:
		return span{int64(nanos) + 1, g.tokens - rest}
	}
	return span{nanos: int64(nanos)}
}

// used returns the number of tokens that come back in the time owed, rounded up.
func (g *gcra) used(owed span) int64 {
	tokens, rest := g.tokensIn(owed)
	if rest > 0 {
		tokens++
	}
	return int64(min(tokens, math.MaxInt64))
}

// tokensIn returns the number of tokens that come back in the time owed: tokens + rest/period.
func (g *gcra) tokensIn(owed span) (tokens, rest uint64) {
	hi, lo := bits.Mul64(uint64(owed.nanos), g.tokens)
	lo, borrow := bits.Sub64(lo, owed.fraction, 0)
	hi -= borrow
	if hi >= g.period {
		return math.MaxInt64, 0
	}
	return bits.Div64(hi, lo, g.period)
}

func (g *gcra) add(a, b span) span {
	sum := span{saturatingAdd(a.nanos, b.nanos), a.fraction + b.fraction}
	if sum.fraction >= g.tokens {
		sum.nanos--
		sum.fraction -= g.tokens
	}
	return sum
}

func (g *gcra) sub(a, b span) span {
	difference := span{a.nanos - b.nanos, a.fraction - b.fraction}
	if a.fraction < b.fraction {
		difference.nanos++
		difference.fraction += g.tokens
	}
	return difference
}
