package sim

import (
	"fmt"
	"strings"
)

// Promise names what a Violation breaks.
type Promise string

// The three columns of the table of promises, and the promises around the table.
const (
	Over        Promise = "over"
	Early       Promise = "early"
	Forgotten   Promise = "forgotten"
	Overcharged Promise = "overcharged"      // a key has fewer tokens than it should, so it will be denied early
	Ignorant    Promise = "knowledge unused" // promise.KnowledgeUsed
	Growing     Promise = "growing"          // promise.Bounded: goroutines, memory or files
	Slow        Promise = "slow"             // a call or Close took too long
	Degraded    Promise = "degraded"         // the owner took no part in a decision, or a call failed, without a fault
	Takeover    Promise = "late takeover"    // the same, after a crash
	Silent      Promise = "silent"           // buckets were lost or a replica counts alone, and nothing says so
	OffCalendar Promise = "off the calendar" // a window doesn't end when the wall clock says
	Overridden  Promise = "overrides"        // the replicas differ in their overrides, or one has returned after its end
	Unsettled   Promise = "unsettled"        // the cluster didn't recover
)

// Violation is a broken promise.
type Violation struct {
	Promise  Promise
	Workload string // the name of the key's workload, if the violation is about a key
	Text     string
	calls    []*call // for the key, up to the one that shows the violation
}

// String returns the promise and the text.
func (v Violation) String() string { return fmt.Sprintf("%s: %s", v.Promise, v.Text) }

// violate notes a broken promise that is about no key.
func (r *round) violate(p Promise, format string, args ...any) {
	v := Violation{Promise: p, Text: fmt.Sprintf(format, args...)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.violations = append(r.violations, v)
}

// Result is the outcome of one or more simulations.
type Result struct {
	Violations []Violation
	Calls      int    // of the load
	Rigor      Rigor  // of the checker
	Log        string // of all replicas, in the order of time
}

// Rigor counts the requests for a decision while a replica was slow, silent, cut off or crashed, or
// the cluster was recovering from that.
type Rigor struct {
	All int
	// Exact ones had to fit the charges that had reached the owner. The others were degraded or got no
	// answer, were admitted by slack, or may have met a bucket that started from zero.
	Exact int
	// OneAnswer counts the exact ones for which the opposite decision would have been a violation.
	OneAnswer int
}

// String returns the shares in percent.
func (r Rigor) String() string {
	all := max(1, r.All)
	return fmt.Sprintf("of %d calls during faults, %d %% were judged exactly, and %d %% had only one right answer", r.All, 100*r.Exact/all, 100*r.OneAnswer/all)
}

func (r *Rigor) add(other Rigor) {
	r.All, r.Exact, r.OneAnswer = r.All+other.All, r.Exact+other.Exact, r.OneAnswer+other.OneAnswer
}

// Add adds another result, without its log.
func (r *Result) Add(other Result) {
	r.Violations = append(r.Violations, other.Violations...)
	r.Calls += other.Calls
	r.Rigor.add(other.Rigor)
}

// Summary returns the first violation of each promise and workload, and the calls before the very first one.
func (r Result) Summary() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d violations in %d calls; %v", len(r.Violations), r.Calls, r.Rigor)
	seen := map[[2]string]bool{}
	for _, v := range r.Violations {
		class := [2]string{string(v.Promise), v.Workload}
		if !seen[class] {
			seen[class] = true
			fmt.Fprintf(&b, "\n%v", v)
		}
	}
	if len(r.Violations) > 0 {
		const shown = 20
		calls := r.Violations[0].calls
		for _, c := range calls[max(0, len(calls)-shown):] {
			fmt.Fprintf(&b, "\n\t%v", c)
		}
	}
	return b.String()
}
