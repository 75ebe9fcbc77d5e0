package hosts

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// row has the results of one scenario, for the table in docs/guarantees.md.
type row struct {
	scenario           string
	requests, admitted int
	over, bound        int64 // of the key that is nearest to its bound, or beyond
	overAll            int64 // of all keys together
	excused            int64 // allowed while the machine stood still; included in bound
	lost               int64 // tokens of all keys that nobody got
	late               lateness
	errors             int
	degraded           int           // decided without the owner
	agree              time.Duration // after the fault or its end, until all views agreed; 0 if the views never differed
}

// columns returns the heads of the table.
func columns() []string {
	return []string{
		"scenario", "requests", "over, all keys", "worst key (bound)", "denied early",
		"past their deadline (slowest)", "errors", "degraded", "views agree after",
	}
}

func (r row) cells() []string {
	agree := "always"
	if r.agree > 0 {
		agree = fmt.Sprintf("%.2f s", r.agree.Seconds())
	}
	return []string{
		r.scenario, fmt.Sprint(r.requests), fmt.Sprint(r.overAll), fmt.Sprintf("%d (%d)", r.over, r.bound),
		fmt.Sprint(r.lost), fmt.Sprintf("%d (%d ms)", r.late.requests, r.late.worst.Milliseconds()),
		fmt.Sprint(r.errors), fmt.Sprint(r.degraded), agree,
	}
}

// table returns the rows in Markdown.
func table(rows []row) string {
	var b strings.Builder
	line := func(cells []string) { fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | ")) }
	line(columns())
	fmt.Fprintf(&b, "|---|%s\n", strings.Repeat("---:|", len(columns())-1))
	for _, r := range rows {
		line(r.cells())
	}
	return b.String()
}

// String returns the row in one line, with the names of the columns.
func (r row) String() string {
	var parts []string
	for i, cell := range r.cells() {
		parts = append(parts, columns()[i]+": "+cell)
	}
	return fmt.Sprintf("%s; admitted while the machine stood still: %d", strings.Join(parts, "; "), r.excused)
}

// judge compares the requests of all processes with the limits of the keys, and fills in the row. The
// keys have the numbers from first on. fault is the time from the fault until all replicas have
// settled. The result describes each violation of the guarantee. Times in the text count from zero.
func (r *row) judge(histories []history, first int, limits []limit, g guarantee, fault span, zero int64) []string {
	var evidence []string
	report := func(key int, requests []request, s span, format string, args ...any) {
		evidence = append(evidence, fmt.Sprintf("key %d: %s: %s", key, fmt.Sprintf(format, args...), describe(requests, s, zero)))
	}
	var stalls []span
	for _, h := range histories {
		stalls = append(stalls, h.stalls...)
	}
	without := int64(0)
	for key, requests := range byKey(histories, first, len(limits)) {
		l := limits[key]
		if late := r.count(requests, stalls); late.requests > 0 {
			c := late.slowest
			report(key, []request{c}, span{c.at, c.end}, "%d requests took longer than %v + %v, the slowest %v", late.requests, timeout, allowance, late.worst)
		}
		excuse := excused(requests, stalls, timeout)
		r.excused += excuse
		without += int64(len(where(requests, func(r request) bool { return r.degraded && r.outcome == allowed }))) - excuse
		over, most := findExcess(requests, l), g.over(requests, l, fault)
		if g == crashed || g == parted { // the others include all requests without the owner
			most += excuse
		}
		r.overAll += over.by
		if cmp.Or(cmp.Compare(max(0, over.by-most), max(0, r.over-r.bound)), cmp.Compare(over.by, r.over)) > 0 {
			r.over, r.bound = over.by, most
		}
		if over.by > most {
			report(key, requests, over.span, "%d tokens too many, and at most %d are permitted", over.by, most)
		}
		if lost, c := findShortage(requests, g.charges(requests, l, fault), l, travel); lost > 0 {
			r.lost += lost
			if lost > doubtful(requests) {
				report(key, requests, span{zero, c.end}, "denied although %d tokens were left", lost)
			}
		}
	}
	if g == exact && float64(without) > maxWithout*float64(r.requests) {
		evidence = append(evidence, fmt.Sprintf("%d of %d requests were allowed without the owner", without, r.requests))
	}
	return evidence
}

// count adds the requests for one key to the row, and returns the late requests.
func (r *row) count(requests []request, stalls []span) lateness {
	l := late(requests, stalls, timeout, allowance)
	r.late.requests += l.requests
	r.late.worst = max(r.late.worst, l.worst)
	r.requests += len(requests)
	for _, c := range requests {
		switch c.outcome {
		case failed:
			r.errors++
		case allowed:
			r.admitted++
		}
		if c.degraded {
			r.degraded++
		}
	}
	return l
}

// describe says which processes asked in an interval, and what the answers were.
func describe(requests []request, s span, zero int64) string {
	type kind struct {
		by       int
		outcome  outcome
		degraded bool
	}
	counts := map[kind]int{}
	for _, c := range requests {
		if c.at >= s.from && c.end <= s.to {
			counts[kind{c.by, c.outcome, c.degraded}]++
		}
	}
	kinds := slices.SortedFunc(maps.Keys(counts), func(a, b kind) int {
		return cmp.Or(cmp.Compare(a.by, b.by), cmp.Compare(a.outcome, b.outcome))
	})
	text := fmt.Sprintf("from %.3f s to %.3f s", float64(s.from-zero)/1e9, float64(s.to-zero)/1e9)
	for _, k := range kinds {
		text += fmt.Sprintf(", process %d: %d %v", k.by, counts[k], k.outcome)
		if k.degraded {
			text += " degraded"
		}
	}
	return text
}
