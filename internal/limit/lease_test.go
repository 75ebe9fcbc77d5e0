package limit

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestLeaseTerm(t *testing.T) {
	for spec, want := range map[Spec]time.Duration{
		{Count: 5000, Per: 1e9, Burst: 5000}:                  10 * time.Millisecond,
		{Count: 60_000, Per: 60e9, Burst: 60_000}:             50 * time.Millisecond,
		{Count: 4999, Per: 1e9, Burst: 4999}:                  0,
		{Count: 59_000, Per: 60e9, Burst: 59_000}:             0,
		{Count: 1e6, Per: 1e9, Burst: 99_000}:                 0,
		{Kind: LeakyBucket, Count: 1e6, Per: 1e9, Burst: 1e6}: 0,
	} {
		if got := time.Duration(newGCRA(spec).LeaseTerm); got != want {
			t.Errorf("%+v: %v, want %v", spec, got, want)
		}
	}
}

func TestConvertALease(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fast := newPart(t, Spec{Count: 1e6, Per: 1e9}) // a lease has up to 10,000 tokens
		kind := rapid.SampledFrom([]Kind{TokenBucket, FixedWindow, SlidingWindow, SlidingLog}).Draw(t, "kind")
		slow := newPart(t, Spec{Kind: kind, Count: 100, Per: 60e9})
		n := 10_050 - rapid.Int64Range(0, 10_050).Draw(t, "fewer tokens")
		s := slow.Convert(fast.Charge(State{}, n, at(0)), fast, at(0))
		if used, want := slow.Used(s, at(0)), max(0, n-10_000); used != want && used != want+1 {
			t.Fatalf("%d tokens are used, want %d", used, want)
		}
		if back := fast.Used(fast.Convert(s, slow, at(0)), at(0)); kind == TokenBucket && back != n {
			t.Fatalf("%d tokens are used after the way back, want %d", back, n)
		}
	})
}
