package limit

import (
	"math"
	"slices"
	"testing"
	"time"
)

// step is one request of a story, and the answer.
type step struct {
	at        time.Duration
	op        operation
	n         int64
	wait      time.Duration // take only
	remaining int64
	reset     time.Duration
}

type operation string

const (
	take   operation = "take"
	charge operation = "charge"
	refund operation = "refund" // of the last take or charge, or of a part
)

const (
	s  = time.Second
	ns = time.Nanosecond
)

// runStory sends the steps of a story to an unused bucket.
func runStory(t *testing.T, spec Spec, steps []step) {
	t.Helper()
	p := newPart(t, spec)
	var state State
	var receipt Receipt
	var charged int64
	for i, step := range steps {
		// The clock on the wall shows 20 s after a full minute when the story begins.
		now := Time{int64(step.at), 1_790_000_000e9 + int64(step.at)}
		wait := int64(0)
		switch step.op {
		case refund:
			receipt.Age = time.Duration(now.Now - charged)
			state = p.Refund(state, step.n, receipt, now)
		default:
			charged, receipt.Tokens = now.Now, step.n
			if step.op == charge {
				state = p.Charge(state, step.n, now)
			} else {
				state, wait = p.Take(state, step.n, now)
			}
		}
		remaining, reset := p.Left(state, now)
		if wait != int64(step.wait) || remaining != step.remaining || reset != int64(step.reset) {
			t.Errorf("step %d: %s %d at %v: wait %v, %d left, full after %v; want %v, %d, %v",
				i, step.op, step.n, step.at, time.Duration(wait), remaining, time.Duration(reset), step.wait, step.remaining, step.reset)
		}
	}
}

func TestTokenBucketStories(t *testing.T) {
	for name, story := range map[string]struct {
		spec  Spec
		steps []step
	}{
		"ten per minute": {Spec{Count: 10, Per: 60e9}, []step{
			{0, take, 1, 0, 9, 6 * s},
			{0, take, 9, 0, 0, 60 * s},
			{0, take, 1, 6 * s, 0, 60 * s},
			{0, take, 10, 60 * s, 0, 60 * s},
			{6*s - ns, take, 1, ns, 0, 54*s + ns},
			{6 * s, take, 1, 0, 0, 60 * s},
			{17 * s, take, 2, 1 * s, 1, 49 * s},
			{17 * s, take, 1, 0, 0, 55 * s},
			{17 * s, take, 0, 0, 0, 55 * s},
			{18 * s, take, 1, 0, 0, 60 * s}, // five sixths of the token were back before
			{78 * s, take, 10, 0, 0, 60 * s},
			{500 * s, take, 0, 0, 10, 0},
			{500 * s, take, 11, never, 10, 0},
			{500 * s, take, 10, 0, 0, 60 * s},
		}},
		"thirds are exact": {Spec{Count: 3, Per: 1e9}, []step{
			{0, take, 3, 0, 0, 1e9},
			{0, take, 1, 333_333_334, 0, 1e9},
			{333_333_333, take, 1, 1, 0, 666_666_667},
			{333_333_334, take, 1, 0, 0, 1e9}, // 999 999 999 1/3, rounded up
			{666_666_666, take, 1, 1, 0, 666_666_668},
			{666_666_667, take, 1, 0, 0, 1e9},
			{999_999_999, take, 1, 1, 0, 666_666_668},
			{1_000_000_000, take, 1, 0, 0, 1e9},
		}},
		"three tokens per nanosecond": {Spec{Count: 3e9, Per: 1e9}, []step{
			{0, take, 3e9, 0, 0, 1e9},
			{0, take, 1, 1, 0, 1e9},
			{1, take, 4, 1, 3, 999_999_999},
			{1, take, 3, 0, 0, 1e9},
			{2, take, 1, 0, 2, 1e9},
			{2, take, 2, 0, 0, 1e9},
			{2, take, 1, 1, 0, 1e9},
		}},
		"a burst above the count": {Spec{Count: 1, Per: 1e9, Burst: 5}, []step{
			{0, take, 5, 0, 0, 5 * s},
			{0, take, 1, 1 * s, 0, 5 * s},
			{2 * s, take, 3, 1 * s, 2, 3 * s},
			{2 * s, take, 2, 0, 0, 5 * s},
			{60 * s, take, 6, never, 5, 0},
		}},
		"a burst below the count": {Spec{Count: 100, Per: 1e9, Burst: 1}, []step{
			{0, take, 2, never, 1, 0},
			{0, take, 1, 0, 0, 10e6},
			{0, take, 1, 10e6, 0, 10e6},
			{10e6, take, 1, 0, 0, 10e6},
		}},
		"nothing": {Spec{Count: 0, Per: 1e9}, []step{
			{0, take, 1, never, 0, 0},
			{0, take, 0, never, 0, 0},
			{0, charge, 5, 0, 0, 0},
		}},
		"the largest count": {Spec{Count: math.MaxInt64, Per: 1e9}, []step{
			{0, take, math.MaxInt64, 0, 0, 1e9},
			{0, take, 1, 1, 0, 1e9},
			{1, take, 1, 0, 9_223_372_035, 1e9},
			{2e9, take, 1, 0, math.MaxInt64 - 1, 1},
			{2e9, take, math.MaxInt64, 1, math.MaxInt64 - 1, 1},
		}},
		"146 years for a token": {Spec{Count: 1, Per: 1 << 62}, []step{
			{0, take, 1, 0, 0, 1 << 62},
			{1<<62 - 1, take, 1, 1, 0, 1},
			{1<<62 - 1, charge, 1, 0, 0, 1 << 62}, // no later time is an int64
		}},
		"a late request": {Spec{Count: 10, Per: 60e9}, []step{
			{10 * s, take, 10, 0, 0, 60 * s},
			{9 * s, take, 1, 7 * s, 0, 61 * s},
			{16 * s, take, 1, 0, 0, 60 * s},
		}},
		"a debt": {Spec{Count: 10, Per: 60e9}, []step{
			{0, take, 4, 0, 6, 24 * s},
			{0, charge, 16, 0, 0, 120 * s},
			{0, take, 1, 66 * s, 0, 120 * s},
			{60 * s, take, 0, 0, 0, 60 * s},
			{60*s - ns, take, 0, ns, 0, 60*s + ns},
			{66 * s, take, 1, 0, 0, 60 * s},
		}},
		"refunds": {Spec{Count: 2, Per: 60e9}, []step{
			{0, take, 1, 0, 1, 30 * s},
			{0, refund, 1, 0, 2, 0},
			{0, take, 1, 0, 1, 30 * s},
			{0, refund, 1, 0, 2, 0},
			{0, take, 2, 0, 0, 60 * s},
			{45 * s, refund, 2, 0, 2, 0},
			{50 * s, take, 1, 0, 1, 30 * s},
			{50 * s, take, 1, 0, 0, 60 * s},                    // comes back from 80 s to 110 s
			{95 * s, refund, 1, 0, 1, 7500 * time.Millisecond}, // a quarter of the token
		}},
	} {
		t.Run(name, func(t *testing.T) { runStory(t, story.spec, story.steps) })
	}
}

func TestWindowStories(t *testing.T) {
	const m = time.Minute
	for name, story := range map[string]struct {
		spec  Spec
		steps []step
	}{
		"fixed": {Spec{Kind: FixedWindow, Count: 5, Per: 60e9}, []step{
			{0, take, 0, 0, 5, 0}, // opens no window
			{3 * s, take, 2, 0, 3, 60 * s},
			{4 * s, take, 6, never, 3, 59 * s},
			{5 * s, take, 4, 58 * s, 3, 58 * s},
			{5 * s, take, 3, 0, 0, 58 * s},
			{63*s - ns, take, 1, ns, 0, ns},
			{63 * s, take, 5, 0, 0, 60 * s},
			{300 * s, take, 0, 0, 5, 0},
		}},
		"fixed, aligned": {Spec{Kind: FixedWindow, Count: 5, Per: 60e9, Aligned: true}, []step{
			{3 * s, take, 5, 0, 0, 37 * s},
			{39 * s, take, 1, 1 * s, 0, 1 * s},
			{40 * s, take, 5, 0, 0, 60 * s},
		}},
		"fixed, a debt": {Spec{Kind: FixedWindow, Count: 5, Per: 60e9}, []step{
			{0, take, 3, 0, 2, 60 * s},
			{10 * s, charge, 10, 0, 0, 170 * s},
			{10 * s, take, 1, 110 * s, 0, 170 * s},
			{10 * s, take, 3, 170 * s, 0, 170 * s},
			{60 * s, take, 1, 60 * s, 0, 2 * m},
			{120 * s, take, 1, 0, 1, 60 * s},
			{180 * s, take, 5, 0, 0, 60 * s},
		}},
		"fixed, refunds": {Spec{Kind: FixedWindow, Count: 5, Per: 60e9}, []step{
			{0, take, 5, 0, 0, 60 * s},
			{59 * s, refund, 2, 0, 2, 1 * s},
			{59 * s, refund, 3, 0, 5, 0},
			{60 * s, take, 3, 0, 2, 60 * s},
			{120 * s, refund, 3, 0, 5, 0},
			{200 * s, charge, 17, 0, 0, 240 * s},
			{320 * s, refund, 17, 0, 5, 0}, // 10 tokens are back, 7 are not
		}},
		"sliding": {Spec{Kind: SlidingWindow, Count: 10, Per: 60e9}, []step{
			{0, take, 10, 0, 0, 114*s + ns}, // the last token is back when less than a tenth counts
			{30 * s, take, 1, 30*s + ns, 0, 84*s + ns},
			{60 * s, take, 1, ns, 0, 54*s + ns},
			{66 * s, take, 1, 0, 0, 54*s + ns},
			{90 * s, take, 2, 0, 2, 70*s + ns}, // 5 of the window before, and 3
			{90 * s, take, 3, ns, 2, 70*s + ns},
			{120 * s, take, 8, ns, 7, 40*s + ns},
			{180 * s, take, 10, 0, 0, 114*s + ns},
		}},
		"sliding, aligned": {Spec{Kind: SlidingWindow, Count: 10, Per: 60e9, Aligned: true}, []step{
			{3 * s, take, 10, 0, 0, 91*s + ns},
			{70 * s, take, 5, 0, 0, 78*s + ns},
			{70 * s, take, 1, ns, 0, 78*s + ns},
		}},
		"sliding, a debt": {Spec{Kind: SlidingWindow, Count: 10, Per: 60e9}, []step{
			{0, charge, 23, 0, 0, 220*s + ns},
			{0, take, 1, 138*s + ns, 0, 220*s + ns},
			{60 * s, take, 1, 78*s + ns, 0, 160*s + ns}, // 10 of the window before, and 13
			{150 * s, take, 1, 0, 1, 75*s + ns},         // 5 of the window before, and 4
		}},
		"log": {Spec{Kind: SlidingLog, Count: 5, Per: 60e9}, []step{
			{0, take, 2, 0, 3, 60 * s},
			{10 * s, take, 1, 0, 2, 60 * s},
			{20 * s, take, 2, 0, 0, 60 * s},
			{20 * s, take, 1, 40 * s, 0, 60 * s},
			{20 * s, take, 3, 50 * s, 0, 60 * s},
			{20 * s, take, 4, 60 * s, 0, 60 * s},
			{20 * s, take, 6, never, 0, 60 * s},
			{60*s - ns, take, 1, ns, 0, 20*s + ns},
			{60 * s, take, 2, 0, 0, 60 * s},
			{69 * s, take, 3, 11 * s, 0, 51 * s},
			{400 * s, take, 4, 0, 1, 60 * s},
			{400 * s, charge, 10, 0, 0, 60 * s}, // charges one token
			{410 * s, refund, 5, 0, 5, 0},
		}},
	} {
		t.Run(name, func(t *testing.T) { runStory(t, story.spec, story.steps) })
	}
}

// Seven tokens per second come back at multiples of a seventh of a second, for hours.
func TestSeventhsNeverDrift(t *testing.T) {
	p := newPart(t, Spec{Count: 7, Per: 1e9})
	s := p.Charge(State{}, 7, at(0))
	for i := int64(1); i <= 70_000; i++ {
		due := (i*1e9 + 6) / 7
		_, early := p.Take(s, 1, at(due-1))
		next, late := p.Take(s, 1, at(due))
		if early != 1 || late != 0 {
			t.Fatalf("token %d, due at %d: Take() waits %d just before and %d when due, want 1 and 0", i, due, early, late)
		}
		s = next
	}
}

// A client that comes at the limit's rate is never denied.
func TestSlidingWindowAtTheLimitsRate(t *testing.T) {
	for count := int64(1); count <= 20; count++ {
		p := newPart(t, Spec{Kind: SlidingWindow, Count: count, Per: 60e9})
		var s State
		for i := range 10 * count {
			var wait int64
			if s, wait = p.Take(s, 1, at(i*(60e9/count+1))); wait > 0 {
				t.Errorf("request %d of %d per minute waits for %d", i, count, wait)
			}
		}
	}
}

// A burst comes late in a window, and the client goes on as fast as it may. Almost twice the count
// passes within one period.
func TestSlidingWindowAfterALateBurst(t *testing.T) {
	const count, period, burstAt = 2000, 2400e9, 2300e9
	p := newPart(t, Spec{Kind: SlidingWindow, Count: count, Per: period})
	s, _ := p.Take(State{}, 1, at(0)) // begins the window
	passed := 0
	for now := int64(burstAt); now < burstAt+period; now += 1e9 {
		for next, wait := p.Take(s, 1, at(now)); wait == 0; next, wait = p.Take(s, 1, at(now)) {
			s, passed = next, passed+1
		}
	}
	if passed < 1.9*count || passed > 2*count {
		t.Errorf("%d tokens pass in one period, want almost %d", passed, 2*count)
	}
}

// The times in a log can be late by the delay of a message. A refund takes the nearest tokens.
func TestSlidingLogRefundsTheNearestTokens(t *testing.T) {
	p := newPart(t, Spec{Kind: SlidingLog, Count: 10, Per: 100})
	for _, c := range []struct {
		r    Receipt
		want Log
	}{
		{Receipt{Tokens: 2, Age: 50}, Log{10, 30, 30}},
		{Receipt{Tokens: 2, Age: 54}, Log{10, 30, 30}},
		{Receipt{Tokens: 1, Age: 36}, Log{10, 20, 20, 30}},
		{Receipt{Tokens: 1, Age: 90}, Log{20, 20, 30, 30}},
		{Receipt{Tokens: 3, Age: 0}, Log{10, 20}},
		{Receipt{Tokens: 9, Age: 50}, nil},
		{Receipt{Tokens: 1, Age: 100}, Log{10, 20, 20, 30, 30}},
	} {
		log := Log{10, 20, 20, 30, 30}
		got := p.Refund(State{FullAt: 130, Log: &log}, c.r.Tokens, c.r, at(70))
		if !slices.Equal(got.Log.times(), c.want) {
			t.Errorf("Refund(%+v) leaves %v, want %v", c.r, got.Log.times(), c.want)
		}
	}
}

func TestSlidingLogStaysInOrder(t *testing.T) {
	p := newPart(t, Spec{Kind: SlidingLog, Count: 10, Per: 100})
	s := p.Charge(p.Charge(State{}, 2, at(50)), 2, at(40))
	if !slices.Equal(*s.Log, Log{50, 50, 50, 50}) {
		t.Errorf("Charge(at 40) after Charge(at 50) leaves %v, want [50 50 50 50]", *s.Log)
	}
}
