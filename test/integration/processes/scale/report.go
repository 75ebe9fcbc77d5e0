package main

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	maxDegraded = 0.001     // of the decisions in a phase
	maxExtra    = 200 << 20 // bytes of live memory for the move, of all processes together
)

// report has all results.
type report struct {
	config
	moved                 time.Duration // from the start of the fourth replica until all had settled
	before, during, after *Phase
	idle, settled         []Memory // of each process, after a garbage collection
	forgotten             int      // buckets
}

func sum(ms []Memory) (s Memory) {
	for _, m := range ms {
		s.Live += m.Live
		s.Resident += m.Resident
	}
	return s
}

// extra returns how much live memory the move needed at its peak.
func (r *report) extra() int64 { return int64(sum(r.during.Peak).Live) - int64(sum(r.idle).Live) }

func (r *report) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "3 replicas have %d half empty buckets and %d empty buckets; a fourth joins at %d requests per second.\n", r.half.Count, r.empty.Count, r.rate)
	fmt.Fprintf(&b, "All partitions had arrived, and had a standby, after %.2f s. %d buckets were forgotten.\n\n", r.moved.Seconds(), r.forgotten)
	const row = "%-7v %9v %9v %9v %9v %9v %9v %9v %9v %12v\n"
	fmt.Fprintf(&b, row, "", "requests", "p50", "p99", "p99.9", "degraded", "admitted", "loosely", "live MB", "resident MB")
	for i, p := range []*Phase{r.before, r.during, r.after} {
		quantile := func(permille int64) time.Duration { return p.Latency.Quantile(permille).Round(10 * time.Microsecond) }
		peak := sum(p.Peak)
		fmt.Fprintf(&b, row, []string{"before", "during", "after"}[i], p.Latency.Count(), quantile(500), quantile(990), quantile(999),
			p.Degraded, p.Admitted, p.Loose, peak.Live>>20, peak.Resident>>20)
	}
	b.WriteString("admitted: by the owners of empty buckets; loosely: in degraded decisions. Memory is the sum of the peaks.\n")
	fmt.Fprintf(&b, "\nWithout load and garbage, the processes had %d MB before the join and %d MB after it.\n", sum(r.idle).Live>>20, sum(r.settled).Live>>20)
	return b.String()
}

// check returns an error for each bad result.
func (r *report) check() error {
	var errs []error
	if r.forgotten > 0 {
		errs = append(errs, fmt.Errorf("%d buckets have forgotten charges", r.forgotten))
	}
	for name, p := range map[string]*Phase{"during": r.during, "after": r.after} { // some standbys change later
		if n := p.Latency.Count(); float64(p.Degraded) >= maxDegraded*float64(n) {
			errs = append(errs, fmt.Errorf("%d of %d decisions %s the move were degraded, want less than %g %%", p.Degraded, n, name, 100*maxDegraded))
		}
	}
	if r.extra() > maxExtra {
		errs = append(errs, fmt.Errorf("the move needs %d MB, want at most %d", r.extra()>>20, maxExtra>>20))
	}
	for _, p := range []*Phase{r.before, r.during, r.after} {
		if p.Admitted > 0 || p.Failed > 0 {
			errs = append(errs, fmt.Errorf("owners of empty buckets admitted %d requests, and %d requests failed", p.Admitted, p.Failed))
		}
	}
	return errors.Join(errs...)
}
