package hosts

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const ms = int64(time.Millisecond)

// script has requests that were decided at known times. Each request begins and ends at random times
// around the decision.
type script struct {
	rand     *rand.Rand
	requests []request
}

func (s *script) add(decided int64, pass bool) {
	c := request{at: decided - s.rand.Int64N(20*ms), end: decided + s.rand.Int64N(20*ms), outcome: denied}
	if pass {
		c.outcome = allowed
	}
	s.requests = append(s.requests, c)
}

// tokens is a simple token bucket, in units of 1/per tokens.
type tokens struct {
	limit
	filled, last int64
}

func newTokens(l limit) *tokens { return &tokens{limit: l, filled: l.burst * int64(l.per)} }

func (b *tokens) take(now, n int64) bool {
	b.filled = min(b.burst*int64(b.per), b.filled+(now-b.last)*b.count)
	b.last = now
	if b.filled < n*int64(b.per) {
		return false
	}
	b.filled -= n * int64(b.per)
	return true
}

// steps calls f at random times up to 20 s.
func (s *script) steps(f func(now int64)) {
	for now := s.rand.Int64N(50 * ms); now < 20_000*ms; now += s.rand.Int64N(50 * ms) {
		f(now)
	}
}

// A correct bucket gives no excess and no shortage. Each fault gives one of them.
func TestCheckerTellsRightFromWrong(t *testing.T) {
	l := limit{count: 20, per: time.Second, burst: 20}
	for _, tt := range []struct {
		name       string
		run        func(s *script)
		over, lost bool
	}{
		{"right", func(s *script) {
			b := newTokens(l)
			s.steps(func(now int64) { s.add(now, b.take(now, 1)) })
		}, false, false},
		{"an unknown outcome was charged", func(s *script) {
			b := newTokens(l)
			s.steps(func(now int64) {
				s.add(now, b.take(now, 1))
				if s.rand.IntN(5) == 0 && b.take(now, 1) {
					s.requests = append(s.requests, request{at: now - ms, end: now + ms, outcome: open})
				}
			})
		}, false, false},
		{"forgets everything once", func(s *script) {
			b, forgetful := newTokens(l), true
			s.steps(func(now int64) {
				if forgetful && now > 10_000*ms {
					b.filled, forgetful = b.burst*int64(b.per), false
				}
				s.add(now, b.take(now, 1))
			})
		}, true, false},
		{"two replicas decide", func(s *script) {
			a, b := newTokens(l), newTokens(l)
			s.steps(func(now int64) {
				s.add(now, a.take(now, 1))
				s.add(now, b.take(now, 1))
			})
		}, true, false},
		{"refills a little too fast", func(s *script) {
			b := newTokens(limit{count: 24, per: time.Second, burst: 20})
			s.steps(func(now int64) { s.add(now, b.take(now, 1)) })
		}, true, false},
		{"a burst too large", func(s *script) {
			b := newTokens(limit{count: 20, per: time.Second, burst: 30})
			s.steps(func(now int64) { s.add(now, b.take(now, 1)) })
		}, true, false},
		{"charges twice", func(s *script) {
			b := newTokens(l)
			s.steps(func(now int64) { s.add(now, b.take(now, 2)) })
		}, false, true},
		{"charges denials too", func(s *script) {
			b := newTokens(l)
			s.steps(func(now int64) {
				pass := b.take(now, 1)
				if !pass {
					b.filled -= int64(b.per) / 2
				}
				s.add(now, pass)
			})
		}, false, true},
		{"denies one that could pass", func(s *script) {
			b := newTokens(l)
			s.steps(func(now int64) {
				if len(s.requests) == 10 {
					s.add(now, false)
					return
				}
				s.add(now, b.take(now, 1))
			})
		}, false, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range uint64(20) {
				s := &script{rand: rand.New(rand.NewPCG(seed, 1))}
				tt.run(s)
				s.rand.Shuffle(len(s.requests), func(i, j int) { s.requests[i], s.requests[j] = s.requests[j], s.requests[i] })
				over := findExcess(s.requests, l).by
				lost, _ := findShortage(s.requests, exact.charges(s.requests, l, span{}), l, 0)
				if over > 0 != tt.over || lost > 0 != tt.lost {
					t.Fatalf("seed %d: %d over-admitted, %d lost", seed, over, lost)
				}
			}
		})
	}
}

func TestOverAdmittedCounts(t *testing.T) {
	l := limit{count: 10, per: time.Hour, burst: 10}
	for extra := range int64(4) {
		var requests []request
		for i := range 10 + extra {
			requests = append(requests, request{at: i * ms, end: i*ms + 2*ms, outcome: allowed}, request{at: i, end: i + 1, outcome: denied})
		}
		if got := findExcess(requests, l).by; got != extra {
			t.Errorf("%d extra: counted %d", extra, got)
		}
	}
}

// The refill between two requests is exact to the nanosecond.
func TestCheckerIsExact(t *testing.T) {
	l := limit{count: 1, per: time.Second, burst: 1}
	at := func(at, end int64, o outcome) request { return request{at: at, end: end, outcome: o} }
	second := int64(time.Second)
	for _, tt := range []struct {
		requests   []request
		travel     time.Duration
		over, lost int64
	}{
		{[]request{at(0, 5, allowed), at(6, second, allowed)}, 0, 0, 0}, // at 0 and one second later
		{[]request{at(0, 5, allowed), at(6, second-1, allowed)}, 0, 1, 0},
		{[]request{at(0, 5, allowed), at(second+4, second+9, denied)}, 0, 0, 0}, // at 5 and less than one second later
		{[]request{at(0, 5, allowed), at(second+5, second+9, denied)}, 0, 0, 1},
		{[]request{at(0, 5, allowed), at(second+5, second+9, denied)}, 1, 0, 0},
		{[]request{at(0, 5, failed), at(6, 7, denied)}, 0, 0, 0}, // may have been charged
		{[]request{at(0, 5, open), at(6, 7, denied)}, 0, 0, 0},
		{[]request{at(0, 5, denied), at(6, 7, denied)}, 0, 0, 1},
		{[]request{at(8, 9, allowed), at(6, 7, denied)}, 0, 0, 1}, // charged later
	} {
		over := findExcess(tt.requests, l).by
		if lost, _ := findShortage(tt.requests, exact.charges(tt.requests, l, span{}), l, tt.travel); over != tt.over || lost != tt.lost {
			t.Errorf("%+v: %d over-admitted, %d lost; want %d and %d", tt.requests, over, lost, tt.over, tt.lost)
		}
	}
	nothing := limit{count: 0, per: time.Second}
	if lost, _ := findShortage([]request{at(0, 1, denied)}, nil, nothing, 0); lost != 0 {
		t.Error("a limit of nothing denies everything")
	}
}

// A lost token denies many requests, and counts once.
func TestShortageCounts(t *testing.T) {
	l := limit{count: 10, per: time.Second, burst: 10}
	for lost := range int64(4) {
		b := newTokens(l)
		b.filled -= lost * int64(b.per)
		s := &script{rand: rand.New(rand.NewPCG(1, 1))}
		for now := int64(0); now < 5000*ms; now += 20 * ms {
			s.add(now, b.take(now, 1))
		}
		got, c := findShortage(s.requests, exact.charges(s.requests, l, span{}), l, 0)
		if got != lost || got > 0 && c.outcome != denied {
			t.Errorf("%d lost: found %d at %+v", lost, got, c)
		}
	}
}

func TestLateLeavesStallsOut(t *testing.T) {
	timeout, allowance := 50*time.Millisecond, 10*time.Millisecond
	h := history{
		requests: []request{
			{at: 0, end: 60 * ms, outcome: allowed},
			{at: 100 * ms, end: 161 * ms, outcome: denied},
			{at: 200 * ms, end: 300 * ms, outcome: failed},  // stalled for 40 ms
			{at: 400 * ms, end: 500 * ms, outcome: allowed}, // stalled for 39 ms
			{at: 600 * ms, end: 9000 * ms, outcome: open},
		},
		stalls: []span{{190 * ms, 210 * ms}, {250 * ms, 280 * ms}, {461 * ms, 900 * ms}},
	}
	want := lateness{requests: 2, worst: 61 * time.Millisecond, slowest: h.requests[1]}
	if got := late(h.requests, h.stalls, timeout, allowance); got != want {
		t.Errorf("late is %+v, want %+v", got, want)
	}
}

func TestExcusedByStalls(t *testing.T) {
	const timeout = 48 * time.Millisecond
	stalls := []span{{0, 5 * ms}, {2 * ms, 9 * ms}} // of two processes
	for _, tt := range []struct {
		request request
		want    int64
	}{
		{request{at: 0, end: 20 * ms, outcome: allowed, degraded: true}, 1},
		{request{at: 0, end: 9*ms - 1, outcome: allowed, degraded: true}, 0},
		{request{at: 48 * ms, end: 60 * ms, outcome: allowed, degraded: true}, 1}, // shortly after
		{request{at: 48*ms + 1, end: 60 * ms, outcome: allowed, degraded: true}, 0},
		{request{at: 0, end: 20 * ms, outcome: allowed}, 0},
		{request{at: 0, end: 20 * ms, outcome: denied, degraded: true}, 0},
	} {
		if got := excused([]request{tt.request}, stalls, timeout); got != tt.want {
			t.Errorf("%+v: excused %d, want %d", tt.request, got, tt.want)
		}
	}
}

func TestByKey(t *testing.T) {
	a, b, c, other := request{at: 1, key: 7}, request{at: 2, key: 5}, request{at: 3, key: 7}, request{at: 4, key: 8}
	got := byKey([]history{{requests: []request{a, b}}, {requests: []request{other, c}}}, 5, 3)
	if want := [][]request{{b}, nil, {a, c}}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A denial is permitted for as long as a guarantee permits a debt, and not longer.
func TestGuaranteePermitsDenials(t *testing.T) {
	l := limit{count: 10, per: time.Second, burst: 10}
	fault := span{1000 * ms, 2000 * ms}
	reported := slices.Repeat([]request{{at: 1500 * ms, end: 1501 * ms, outcome: allowed, degraded: true}}, 100)
	underWay := slices.Repeat([]request{{at: 999 * ms, end: 1001 * ms, outcome: allowed}}, 5)
	for _, tt := range []struct {
		name      string
		guarantee guarantee
		requests  []request
		denied    int64 // time in ms
		early     bool
	}{
		{"without a reason", parted, nil, 2001, true},
		{"a debt", parted, reported, 5900, false},
		{"more than 3 bursts of debt", parted, reported, 6300, true},
		{"charged twice in a crash", crashed, underWay, 1002, false},
		{"charged twice without a crash", exact, underWay, 1002, true},
	} {
		d := request{at: tt.denied * ms, end: (tt.denied + 1) * ms, outcome: denied}
		lost, _ := findShortage([]request{d}, tt.guarantee.charges(tt.requests, l, fault), l, 0)
		if lost > 0 != tt.early {
			t.Errorf("%s: %d tokens were left", tt.name, lost)
		}
	}
}
