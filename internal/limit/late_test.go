package limit

import (
	"testing"

	"pgregory.net/rapid"
)

// Late charges add at most their tokens, and take nothing away.
func TestAddLateIsBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		late := p.Charge(State{}, drawTokens(t, p), at(now))
		now += drawPause(t, p)
		n := rapid.Int64Range(0, p.Used(late, at(now))).Draw(t, "added")
		before, after := p.Used(s, at(now)), p.Used(p.AddLate(s, late, n, at(now)), at(now))
		if after < before || after > before+n {
			t.Errorf("%d late tokens have changed the consumption from %d to %d", n, before, after)
		}
	})
}

// An unused bucket that learns of all late charges is as if they had come in time.
func TestAddLateToAnUnusedBucket(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		now := rapid.Int64Range(0, 1<<40).Draw(t, "start")
		late := p.Charge(State{}, drawTokens(t, p), at(now))
		now += drawPause(t, p)
		s := p.AddLate(State{}, late, p.Used(late, at(now)), at(now))
		now += drawPause(t, p)
		if got, want := p.Used(s, at(now)), p.Used(late, at(now)); got != want {
			t.Errorf("the consumption is %d, want %d", got, want)
		}
	})
}

// The wait derived from a larger request's denial never exceeds the smaller request's real wait.
func TestLeastWait(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		s, now := drawState(t, p)
		n, more := drawTokens(t, p), drawTokens(t, p)
		_, wait := p.Take(s, n, at(now))
		if wait == 0 {
			return
		}
		_, longer := p.Take(s, n+more, at(now))
		if least := p.WaitLowerBound(more, longer, at(now)); least > wait {
			t.Errorf("%d tokens are there in %d ns, but the least wait is %d ns", n, wait, least)
		}
	})
}
