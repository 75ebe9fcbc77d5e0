package judge

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

const ms = time.Millisecond

// model is a simple token bucket, in units of 1/Per tokens.
type model struct {
	bucket.Limit
	used int64
	last time.Duration
}

func (m *model) take(now time.Duration, n int64) bool {
	m.used = max(0, m.used-int64(now-m.last)*m.Count)
	m.last = now
	if m.used+n*int64(m.Per) > m.Capacity()*int64(m.Per) {
		return false
	}
	m.used += n * int64(m.Per)
	return true
}

// wantVerdict checks that the run has no violation, or else that all violations have a text.
func wantVerdict(t *testing.T, name string, r Run, text string) {
	t.Helper()
	got := r.Judge().Violations
	other := slices.ContainsFunc(got, func(v string) bool { return !strings.Contains(v, text) })
	if other || (len(got) == 0) != (text == "") {
		t.Errorf("%s: violations %q, want %q", name, got, text)
	}
}

// A correct bucket passes, whenever the requests begin and end. Each wrong bucket fails, even if
// the processes were starved all the time.
func TestTellsRightFromWrong(t *testing.T) {
	limit := bucket.Limit{Count: 20, Per: time.Second}
	for _, tt := range []struct {
		name, want string
		decide     func(m *model, i int, now time.Duration) bool
	}{
		{"right", "", func(m *model, _ int, now time.Duration) bool { return m.take(now, 1) }},
		{"forgets everything once", "too many", func(m *model, i int, now time.Duration) bool {
			if i == 400 {
				m.used = 0
			}
			return m.take(now, 1)
		}},
		{"refills a little too fast", "too many", func(m *model, _ int, now time.Duration) bool {
			m.Count, m.Burst = 22, 20
			return m.take(now, 1)
		}},
		{"a burst too large", "too many", func(m *model, _ int, now time.Duration) bool {
			m.Burst = 25
			return m.take(now, 1)
		}},
		{"charges twice", "were left", func(m *model, _ int, now time.Duration) bool { return m.take(now, 2) }},
		{"denies one that could pass", "were left", func(m *model, i int, now time.Duration) bool { return i != 10 && m.take(now, 1) }},
	} {
		for seed := range uint64(10) {
			random, m := rand.New(rand.NewPCG(seed, 1)), &model{Limit: limit}
			jitter := func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
			run := Run{Limits: []bucket.Limit{limit}, Replicas: 3}
			for i, now := 0, time.Second; i < 800; i, now = i+1, now+jitter(50*ms) {
				r := Request{Span: Span{now - jitter(20*ms), now + jitter(20*ms)}, Outcome: Denied}
				if tt.decide(m, i, now) {
					r.Outcome = Allowed
				}
				run.Requests = append(run.Requests, r)
			}
			wantVerdict(t, tt.name, run, tt.want)
			run.Stalls = []Span{{0, time.Minute}}
			wantVerdict(t, tt.name+", starved", run, tt.want)
		}
	}
}

// some returns n requests of a millisecond at a time.
func some(n int, at time.Duration, o Outcome) []Request {
	return slices.Repeat([]Request{{Span: Span{at * ms, (at + 1) * ms}, Outcome: o}}, n)
}

func degraded(requests []Request) []Request {
	for i := range requests {
		requests[i].Degraded = true
	}
	return requests
}

// Each row of the table permits its bound, and no token more. The key has used its 10 tokens after
// 1 s.
func TestBounds(t *testing.T) {
	fault := func(s promise.Situation) []Fault { return []Fault{{s, Span{2000 * ms, 4000 * ms}}} }
	stall := []Span{{2950 * ms, 3050 * ms}}
	const silent = 10 + 1 // b + r·t, rounded up
	for _, tt := range []struct {
		name     string
		faults   []Fault
		stalls   []Span
		may      int
		degraded bool
	}{
		{"healthy", nil, nil, 0, false},
		{"degraded without a fault", nil, nil, 0, true},
		{"a join", fault(promise.MembersChange), nil, 0, true},
		{"starved", nil, stall, silent, true},
		{"a starved owner", nil, stall, 0, false},
		{"a stall at another time", nil, []Span{{1500 * ms, 2000 * ms}}, 0, true},
		{"a stall too short to matter", nil, []Span{{2975 * ms, 3025 * ms}}, 0, true},
		{"short stalls of two processes", nil, []Span{{2975 * ms, 3025 * ms}, {2950 * ms, 2995 * ms}}, silent, true},
		{"a silent owner", fault(promise.SilentOwner), nil, silent, true},
		{"a silent owner, and starved", fault(promise.SilentOwner), stall, silent, true},
		{"a standby after a crash", fault(promise.Crash), nil, silent, true},
		{"the next owner after a crash", fault(promise.Crash), nil, 0, false},
		{"a crash before the copy", []Fault{{promise.Crash, Span{1050 * ms, 4000 * ms}}}, nil, 10, false},
		{"a split", fault(promise.Split), nil, silent, false},
	} {
		for extra, want := range []string{"", "too many"} {
			more := some(tt.may+extra, 3000, Allowed)
			if tt.degraded {
				degraded(more)
			}
			wantVerdict(t, tt.name, Run{
				Limits: []bucket.Limit{{Count: 10, Per: time.Hour}}, Replicas: 3, Faults: tt.faults, Stalls: tt.stalls,
				Requests: slices.Concat(some(10, 1000, Allowed), some(200, 1500, Denied), more),
			}, want)
		}
	}
}

// A late denial during a stall permits one token more, but all of them no more than comes back in
// that time.
func TestRefundsOfLateDenials(t *testing.T) {
	late := func(n int) []Request {
		return slices.Repeat([]Request{{Span: Span{2800 * ms, 3000 * ms}, Outcome: Denied}}, n)
	}
	stall := []Span{{2800 * ms, 3000 * ms}}
	before, after := Span{0, 200 * ms}, Span{3010 * ms, 3210 * ms}
	for _, tt := range []struct {
		name    string
		per     time.Duration
		denials []Request
		stalls  []Span
		may     int
	}{
		{"two late denials", time.Second, late(2), stall, 2},
		{"many", time.Second, late(50), stall, 7}, // in the stall and the recovery
		{"a quota", time.Hour, late(50), stall, 1},
		{"long before", time.Second, append(some(10, 0, Allowed), Request{Span: before, Outcome: Denied}), []Span{before}, 0},
		{"afterwards", time.Second, []Request{{Span: after, Outcome: Denied}}, []Span{after}, 0},
		{"denials in time", time.Second, some(50, 3000, Denied), stall, 0},
		{"a stall at another time", time.Second, late(50), []Span{{1000 * ms, 1200 * ms}}, 0},
	} {
		for extra, want := range []string{"", "too many"} {
			wantVerdict(t, tt.name, Run{
				Limits: []bucket.Limit{{Count: 10, Per: tt.per}}, Replicas: 3, Stalls: tt.stalls,
				Requests: slices.Concat(tt.denials, some(10+tt.may+extra, 3000, Allowed)),
			}, want)
		}
	}
}

func TestDenialsAndTimes(t *testing.T) {
	fault := func(s promise.Situation) []Fault { return []Fault{{s, Span{1000 * ms, 2000 * ms}}} }
	reported := slices.Concat(degraded(some(20, 1500, Allowed)), degraded(some(80, 1500, Denied)))
	slow := []Request{{Span: Span{0, 200 * ms}, Outcome: Allowed}}
	for _, tt := range []struct {
		name, want string
		run        Run
	}{
		{"just before the refill", "", Run{Requests: slices.Concat(some(10, 0, Allowed), some(1, 100, Denied))}},
		{"at the refill", "1 tokens were left", Run{Requests: slices.Concat(some(10, 0, Allowed), some(1, 101, Denied))}},
		{"unknown outcomes", "", Run{Requests: slices.Concat(some(5, 0, Unknown), some(5, 0, Failed), some(1, 2, Denied))}},
		{"charged only later", "10 tokens were left", Run{Requests: slices.Concat(some(1, 0, Denied), some(10, 2, Allowed))}},
		{"a debt", "", Run{Faults: fault(promise.SilentOwner), Requests: slices.Concat(reported, some(1, 5900, Denied))}},
		{"more than 3 bursts of debt", "were left", Run{Faults: fault(promise.SilentOwner), Requests: slices.Concat(reported, some(1, 6400, Denied))}},
		{"charged twice in a crash", "", Run{Faults: fault(promise.Crash), Requests: slices.Concat(some(5, 999, Allowed), some(1, 1002, Denied))}},
		{"charged twice in a join", "5 tokens were left", Run{Faults: fault(promise.MembersChange), Requests: slices.Concat(some(5, 999, Allowed), some(1, 1002, Denied))}},
		{"degraded all the time", "without a fault", Run{Requests: degraded(some(5, 0, Allowed))}},
		{"late", "took 200ms", Run{Deadline: 150 * ms, Requests: slow}},
		{"late by a stall", "", Run{Deadline: 150 * ms, Requests: slow, Stalls: []Span{{150 * ms, 900 * ms}}}},
		{"later than the stall explains", "took 151ms", Run{Deadline: 150 * ms, Requests: slow, Stalls: []Span{{151 * ms, 900 * ms}}}},
	} {
		tt.run.Limits = []bucket.Limit{{Count: 10, Per: time.Second}}
		wantVerdict(t, tt.name, tt.run, tt.want)
	}
}
