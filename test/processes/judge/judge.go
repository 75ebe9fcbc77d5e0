// Package judge compares the requests of real processes with the table of promises.
//
// A real decision is made at an unknown time between the request and the answer. So the judge
// reports a violation only if no possible times explain the answers.
//
// Real processes also share their machine. A process that gets no CPU time is a silent owner to the
// others, so starvation is a fault like those that a test causes, with its row in the table. That
// row excuses only degraded decisions. Beyond the limit, owners may admit only what the refunds of
// late denials free.
package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// Outcome is the result of a request.
type Outcome uint8

const (
	Unknown Outcome = iota // the process ended before the answer
	Allowed
	Denied
	Failed // with an error
)

func (o Outcome) String() string { return [...]string{"unknown", "allowed", "denied", "failed"}[o] }

// Span is the time between two readings of one clock.
type Span struct{ From, To time.Duration }

func (s Span) length() time.Duration { return s.To - s.From }

func (s Span) touches(o Span) bool { return s.From <= o.To && o.From <= s.To }

// Request is a call of Take for one token.
type Request struct {
	Span      // from the call to the answer
	Key       int
	Outcome   Outcome
	Degraded  bool
	Requester int // a number for reports
}

// Fault is a situation that the test caused. It lasts until all replicas have settled again.
type Fault struct {
	promise.Situation
	Span
}

// Run is what happened in one test.
type Run struct {
	Limits   []bucket.Limit // by key; token buckets
	Replicas int
	Requests []Request
	Faults   []Fault
	// Stalls are the times in which a process was ready to run, and didn't. Those of several
	// processes overlap.
	Stalls []Span
	// Deadline is the longest time of a request, without stalls. Zero means any time.
	Deadline time.Duration
}

// Verdict has the figures of a run, and its violations of the table.
type Verdict struct {
	Requests, Admitted, Degraded, Failed int

	Over             int64 // of all keys together
	Worst, WorstMay  int64 // the tokens over the limit of the worst key, and its bound
	Early            int64 // tokens of all keys that nobody got
	Slowest, Starved time.Duration

	Violations []string
}

func (v Verdict) String() string {
	return fmt.Sprintf("%d requests, %d admitted, %d degraded, %d failed; %d over, worst key %d (bound %d); %d early; starved for %v",
		v.Requests, v.Admitted, v.Degraded, v.Failed, v.Over, v.Worst, v.WorstMay, v.Early, v.Starved.Round(time.Millisecond))
}

// maxUnexplained is the share of requests that may be degraded without a fault or a stall that the
// processes noticed. These requests get no tokens beyond the limit.
const maxUnexplained = 0.01

// Judge returns the verdict of the run.
func (r Run) Judge() Verdict {
	var v Verdict
	starved := starvation(r.Stalls)
	for _, s := range starved {
		v.Starved += s.length()
	}
	keys := make([]key, len(r.Limits))
	for i, l := range r.Limits {
		keys[i] = key{run: &r, number: i, limit: l, starved: starved, silences: r.silences(starved)}
	}
	for _, request := range r.Requests {
		keys[request.Key].requests = append(keys[request.Key].requests, request)
	}
	unexplained := 0
	for _, k := range keys {
		slices.SortFunc(k.requests, func(a, b Request) int { return cmp.Compare(a.From, b.From) })
		v.count(k.requests)
		v.judgeOver(k)
		v.judgeEarly(k)
		v.judgeTime(k)
		unexplained += len(k.where(k.unexplained))
	}
	if float64(unexplained) > maxUnexplained*float64(v.Requests) {
		v.Violations = append(v.Violations, fmt.Sprintf("%d of %d decisions were degraded without a fault", unexplained, v.Requests))
	}
	return v
}

func (v *Verdict) count(requests []Request) {
	for _, r := range requests {
		v.Requests++
		switch r.Outcome {
		case Allowed:
			v.Admitted++
		case Failed:
			v.Failed++
		}
		if r.Degraded {
			v.Degraded++
		}
	}
}

func (v *Verdict) judgeTime(k key) {
	var slowest Request
	var longest time.Duration
	for _, r := range k.requests {
		if r.Outcome == Unknown || r.length() <= longest {
			continue
		}
		if took := r.length() - stalled(r.Span, k.run.Stalls); took > longest {
			slowest, longest = r, took
		}
	}
	v.Slowest = max(v.Slowest, longest)
	if k.run.Deadline > 0 && longest > k.run.Deadline {
		v.report(k, slowest.Span, "a request took %v, want at most %v", longest, k.run.Deadline)
	}
}

// report adds a violation, with the answers that the requesters got in a span.
func (v *Verdict) report(k key, s Span, format string, args ...any) {
	counts := map[string]int{}
	for _, r := range k.where(func(r Request) bool { return r.touches(s) }) {
		kind := fmt.Sprintf("%v at requester %d", r.Outcome, r.Requester)
		if r.Degraded {
			kind += " (degraded)"
		}
		counts[kind]++
	}
	var text strings.Builder
	fmt.Fprintf(&text, "key %d, %v: %s; from %.3f s to %.3f s", k.number, k.limit, fmt.Sprintf(format, args...), s.From.Seconds(), s.To.Seconds())
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&text, ", %d %s", counts[kind], kind)
	}
	v.Violations = append(v.Violations, text.String())
}

// key is the part of a run that concerns one key.
type key struct {
	run      *Run
	number   int
	limit    bucket.Limit
	requests []Request // in the order of their calls
	starved  []Span
	silences []Span
}

func (k key) where(matches func(Request) bool) []Request {
	return slices.DeleteFunc(slices.Clone(k.requests), func(r Request) bool { return !matches(r) })
}

// silences returns the times in which an owner may have been silent, sorted and without overlaps.
func (r Run) silences(starved []Span) []Span {
	spans := slices.Clone(starved)
	for _, f := range r.Faults {
		if f.Situation != promise.Healthy && f.Situation != promise.MembersChange {
			spans = append(spans, f.Span)
		}
	}
	return merge(spans)
}

// unexplained reports whether a decision was degraded although its owner had no reason to be
// silent.
func (k key) unexplained(r Request) bool {
	return r.Degraded && r.Outcome != Unknown && !slices.ContainsFunc(k.silences, r.touches)
}
