package limit

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A request passes if and only if the bucket has its tokens. Otherwise the request passes
// after the wait, and not a nanosecond earlier.
func TestTakeAndWait(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		n := max(1, drawTokens(t, p))
		remaining, _ := p.Left(s, at(now))
		next, wait := p.Take(s, n, at(now))
		if (wait == 0) != (n <= remaining) {
			t.Fatalf("%+v: Take(%d) with %d remaining waits %d, want 0 exactly if enough remain", p.Spec, n, remaining, wait)
		}
		if wait == 0 {
			if after, _ := p.Left(next, at(now)); after != remaining-n {
				t.Fatalf("%+v: Take(%d) with %d remaining leaves %d, want %d", p.Spec, n, remaining, after, remaining-n)
			}
			return
		}
		if !reflect.DeepEqual(next, s) {
			t.Fatalf("%+v: a denied request changes %+v to %+v", p.Spec, s, next)
		}
		if _, again := p.Take(s, n, at(now+wait)); again != 0 {
			t.Fatalf("%+v: %d tokens wait for %d and then for %d", p.Spec, n, wait, again)
		}
		if _, early := p.Take(s, n, at(now+wait-1)); early != 1 {
			t.Fatalf("%+v: %d tokens, told to wait for %d: a nanosecond earlier for %d", p.Spec, n, wait, early)
		}
	})
}

// A bucket is full from State.Full on, and not a nanosecond earlier. A full bucket decides like
// an unused bucket.
func TestFull(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		if !s.IsFull(now) {
			if remaining, reset := p.Left(s, at(now)); reset != s.FullAt-now || remaining >= p.Spec.Burst {
				t.Fatalf("%+v: %+v at %d: %d tokens left, full after %d", p.Spec, s, now, remaining, reset)
			}
			if early, reset := p.Left(s, at(s.FullAt-1)); early >= p.Spec.Burst || reset != 1 {
				t.Fatalf("%+v: %+v is full a nanosecond early", p.Spec, s)
			}
			now = s.FullAt
		}
		if remaining, reset := p.Left(s, at(now)); remaining != p.Spec.Burst || reset != 0 || p.Used(s, at(now)) != 0 {
			t.Fatalf("%+v: %+v at %d: %d tokens left, full after %d", p.Spec, s, now, remaining, reset)
		}
		n := drawDebt(t, p)
		if used, unused := p.Charge(s, n, at(now)), p.Charge(State{}, n, at(now)); !reflect.DeepEqual(used, unused) {
			t.Fatalf("%+v: %d tokens at %d: %+v of a full bucket, %+v of an unused bucket", p.Spec, n, now, used, unused)
		}
	})
}

// A charge counts whole, even if the bucket has a debt afterwards. Only a log has no debt.
func TestChargeLeavesADebt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		n := drawDebt(t, p)
		want := p.Used(s, at(now)) + n
		if p.Spec.Kind == SlidingLog {
			want = min(want, p.Spec.Count)
		}
		s = p.Charge(s, n, at(now))
		if used := p.Used(s, at(now)); used != want {
			t.Fatalf("%+v: %d tokens used after a charge of %d, want %d", p.Spec, used, n, want)
		}
		if want > p.Spec.Burst {
			if _, wait := p.Take(s, 0, at(now)); wait == 0 {
				t.Fatalf("%+v: a request of 0 tokens passes in spite of a debt", p.Spec)
			}
		}
	})
}

// A refund right after the charge leaves the bucket as before.
func TestRefundAtOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		n := max(1, drawDebt(t, p))
		if p.Spec.Kind == SlidingLog { // Charge takes what fits
			if n, _ = p.Left(s, at(now)); n == 0 {
				return
			}
		}
		used, ahead := p.Used(s, at(now)), max(0, s.FullAt-now)
		after := p.Refund(p.Charge(s, n, at(now)), n, Receipt{Tokens: n}, at(now))
		if got := p.Used(after, at(now)); got != used || max(0, after.FullAt-now) != ahead {
			t.Fatalf("%+v: %+v with %d tokens used: after a charge and its refund %+v with %d", p.Spec, s, used, after, got)
		}
	})
}

// A refund gives back at most the tokens of the charge, and takes nothing.
func TestRefundIsBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		r := Receipt{Tokens: max(1, drawDebt(t, p)), Age: time.Duration(drawPause(t, p))}
		n := rapid.Int64Range(0, r.Tokens).Draw(t, "refund")
		before := p.Used(s, at(now))
		after := p.Used(p.Refund(s, n, r, at(now)), at(now))
		if after > before || after < max(0, before-n) {
			t.Fatalf("%+v: a refund of %d of %+v leaves %d of %d used tokens", p.Spec, n, r, after, before)
		}
	})
}

// A state that travels with durations decides at another replica like before, though the
// replicas' clocks differ.
func TestStatesTravel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		there := rapid.Int64Range(0, 1<<40).Draw(t, "other clock")
		arrived := State{}
		if !s.IsFull(now) {
			arrived = State{FullAt: there + (s.FullAt - now), Detail: s.Detail, Before: s.Before}
			if log := slices.Clone(s.Log.times()); log != nil {
				for i := range log {
					log[i] += there - now
				}
				arrived.Log = &log
			}
		}
		for range 5 {
			n := drawTokens(t, p)
			next, wait := p.Take(s, n, at(now))
			nextThere, waitThere := p.Take(arrived, n, Time{there, epoch + now})
			if wait != waitThere || p.Used(next, at(now)) != p.Used(nextThere, Time{there, epoch + now}) {
				t.Fatalf("%+v: %d tokens: wait %d with %+v, wait %d with %+v", p.Spec, n, wait, next, waitThere, nextThere)
			}
			pause := drawPause(t, p)
			s, arrived, now, there = next, nextThere, now+pause, there+pause
		}
	})
}

func TestMerge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		a, now := drawState(t, p)
		b, _ := drawState(t, p)
		c, _ := drawState(t, p)
		merge := func(a, b State) State { return p.Merge(a, b, at(now)) }
		equal := reflect.DeepEqual
		ab := merge(a, b)
		if !equal(ab, merge(b, a)) || !equal(merge(ab, c), merge(a, merge(b, c))) || !equal(merge(ab, a), ab) {
			t.Fatalf("%+v: merging %+v, %+v and %+v depends on the order", p.Spec, a, b, c)
		}
		if got, want := p.Used(ab, at(now)), max(p.Used(a, at(now)), p.Used(b, at(now))); got != want {
			t.Fatalf("%+v: %+v and %+v merge to %d used tokens, want %d", p.Spec, a, b, got, want)
		}
	})
}
