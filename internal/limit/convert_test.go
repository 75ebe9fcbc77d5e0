package limit

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// At one moment only the number of used tokens counts, whatever the algorithms and numbers are.
func TestConvertKeepsTheConsumption(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := []*Part{drawPart(t), drawPart(t), drawPart(t), newPart(t, Spec{Per: 1})}
		now := rapid.Int64Range(0, 1<<40).Draw(t, "now")
		current := parts[0]
		var s State
		used := int64(0)
		for range 30 {
			next := rapid.SampledFrom(parts).Draw(t, "part")
			s, current = next.Convert(s, current, at(now)), next
			if got := next.Used(s, at(now)); got != used {
				t.Fatalf("%+v: %d tokens used, want %d", next.Spec, got, used)
			}
			if _, wait := next.Take(s, 1, at(now)); (wait == 0) != (used < next.Spec.Burst) {
				t.Fatalf("%+v: with %d tokens used wait %d", next.Spec, used, wait)
			}
			if n := rapid.Int64Range(0, 3).Draw(t, "tokens"); used+n <= next.Spec.Burst {
				s, used = next.Charge(s, n, at(now)), used+n
			}
		}
	})
}

// In a rolling deploy, replicas ask for a limit by turns with old and new numbers. The tokens
// come back neither earlier than by the faster limit nor later than by the slower limit.
func TestConvertBackAndForth(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := Spec{
			Kind:  rapid.SampledFrom([]Kind{TokenBucket, FixedWindow, SlidingWindow, SlidingLog}).Draw(t, "kind"),
			Count: rapid.Int64Range(1, 100).Draw(t, "count"),
			Per:   int64(rapid.SampledFrom([]time.Duration{time.Second, time.Minute, time.Hour}).Draw(t, "per")),
		}
		b := a
		b.Count = rapid.Int64Range(1, 100).Draw(t, "other count")
		b.Per = int64(rapid.SampledFrom([]time.Duration{time.Second, time.Minute, time.Hour}).Draw(t, "other per"))
		parts := [2]*Part{newPart(t, a), newPart(t, b)}
		n := rapid.Int64Range(1, min(a.Count, b.Count)).Draw(t, "tokens")
		now := rapid.Int64Range(0, 1<<40).Draw(t, "start")
		s := parts[0].Charge(State{}, n, at(now))
		first, last := s.FullAt, parts[1].Charge(State{}, n, at(now)).FullAt
		first, last = min(first, last), max(first, last)
		pause := rapid.Int64Range((last-now)/300+1, (last-now)/20+1).Draw(t, "pause")
		for i := 1; !s.IsFull(now); i++ {
			now += pause
			s = parts[i%2].Convert(s, parts[(i+1)%2], at(now))
			if now > last+pause {
				t.Fatalf("%+v and %+v: not full at %d, want %d", a, b, now, last)
			}
		}
		if now < first {
			t.Fatalf("%+v and %+v: full at %d, want %d", a, b, now, first)
		}
	})
}

// After a change, aligned windows and calendars end when their new numbers say. If only the
// Count changes, a window keeps its end, though the clocks of replicas differ.
func TestConvertFixedWindows(t *testing.T) {
	hourly := newPart(t, Spec{Kind: FixedWindow, Aligned: true, Count: 10, Per: int64(time.Hour)})
	tokyo := Spec{Kind: FixedWindow, Calendar: true, Count: 10, Per: int64(day), Zone: "Asia/Tokyo"}
	daily := newPart(t, tokyo)
	tokyo.Count = 20
	raised := newPart(t, tokyo)
	now := Time{Wall: parseTime(t, "2026-05-01T12:10:00Z").UnixNano()}
	clockAhead := Time{Wall: parseTime(t, "2026-05-01T15:00:01Z").UnixNano()}
	for name, c := range map[string]struct {
		from, to *Part
		t        Time
		reset    time.Duration
	}{
		"to a calendar":         {hourly, daily, now, 170 * time.Minute},
		"to aligned windows":    {daily, hourly, now, 50 * time.Minute},
		"another Count":         {daily, raised, now, 170 * time.Minute},
		"another Count, behind": {daily, raised, clockAhead, 170 * time.Minute},
	} {
		s := c.to.Convert(c.from.Charge(State{}, 4, now), c.from, c.t)
		if remaining, reset := c.to.Left(s, c.t); remaining != c.to.Spec.Count-4 || reset != int64(c.reset) {
			t.Errorf("%s: %d left, full after %v", name, remaining, time.Duration(reset))
		}
	}
}
