package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	maxRatio = 5         // of the 99th percentiles with and without a move
	maxExtra = 200 << 20 // bytes of live memory for the move, of all processes together
)

// report has all results.
type report struct {
	Keys, Empty, Rate int
	Fill              time.Duration // to charge all keys
	Placed            time.Duration // from the start of the fourth replica until all partitions had arrived
	Copied            time.Duration // and until all copies had arrived
	Phases            [phaseCount]phaseResult
	Idle, Before      []Memory // by process: after a garbage collection, and the peak under load
	During, Settled   []Memory // by process: the peak, and after a garbage collection
	seeds             []string
}

// phaseResult has the results of a phase at all replicas.
type phaseResult struct {
	Requests, Degraded, Admitted, Loose, Failed int
	P50, P99, P999                              time.Duration
	micros                                      []uint32
}

func (r *phaseResult) add(p Phase) {
	r.micros = append(r.micros, p.Micros...)
	slices.Sort(r.micros)
	r.Requests = len(r.micros)
	r.Degraded += p.Degraded
	r.Admitted += p.Admitted
	r.Loose += p.Loose
	r.Failed += p.Failed
	r.P50, r.P99, r.P999 = r.quantile(500), r.quantile(990), r.quantile(999)
}

// quantile returns the latency that permille of 1000 requests did not exceed.
func (r *phaseResult) quantile(permille int) time.Duration {
	if len(r.micros) == 0 {
		return 0
	}
	return time.Duration(r.micros[(len(r.micros)-1)*permille/1000]) * time.Microsecond
}

// ratio compares the 99th percentile during the move with the higher one of before and after.
func (r *report) ratio() float64 {
	return float64(r.Phases[during].P99) / float64(max(r.Phases[before].P99, r.Phases[after].P99))
}

// extra returns how much live memory the move needed, at the peak and at the end.
func (r *report) extra() (peak, end int64) {
	idle := int64(sum(r.Idle).Live)
	return int64(sum(r.During).Live) - idle, int64(sum(r.Settled).Live) - idle
}

func sum(ms []Memory) (s Memory) {
	for _, m := range ms {
		s.Live += m.Live
		s.Resident += m.Resident
	}
	return s
}

func (r *report) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "3 replicas with %d half empty buckets and %d empty buckets (%.1f s to charge them); a fourth replica joins at %d requests per second.\n",
		r.Keys, r.Empty, r.Fill.Seconds(), r.Rate)
	fmt.Fprintf(&b, "All partitions had arrived after %.2f s, and all copies after %.2f s.\n\n", r.Placed.Seconds(), r.Copied.Seconds())
	fmt.Fprintf(&b, "%-8s %9s %9s %9s %9s %9s %9s %9s %9s\n", "", "requests", "p50", "p99", "p99.9", "degraded", "failed", "admitted", "loosely")
	for i, name := range []string{"warm-up", "before", "during", "after"} {
		p := &r.Phases[i]
		fmt.Fprintf(&b, "%-8s %9d %9v %9v %9v %9d %9d %9d %9d\n", name, p.Requests, p.P50, p.P99, p.P999, p.Degraded, p.Failed, p.Admitted, p.Loose)
	}
	fmt.Fprintf(&b, "admitted: by empty buckets; loosely: by empty buckets, decided without the owner\n")
	fmt.Fprintf(&b, "\np99 during the move: %.2f times the higher one of before and after (at most %d).\n\n", r.ratio(), maxRatio)
	fmt.Fprintf(&b, "%-34s %8s  %s\n", "memory, MB", "sum", "by process")
	for _, row := range []struct {
		name string
		ms   []Memory
	}{{"idle, collected", r.Idle}, {"before, peak", r.Before}, {"during, peak", r.During}, {"after, collected", r.Settled}} {
		fmt.Fprintf(&b, "live      %-24s %s\n", row.name, megabytes(row.ms, func(m Memory) uint64 { return m.Live }))
		fmt.Fprintf(&b, "resident  %-24s %s\n", row.name, megabytes(row.ms, func(m Memory) uint64 { return m.Resident }))
	}
	peak, end := r.extra()
	fmt.Fprintf(&b, "\nThe move needed %.1f MB of live memory at the peak (at most %d), and %.1f MB afterwards.\n",
		float64(peak)/(1<<20), maxExtra>>20, float64(end)/(1<<20))
	return b.String()
}

func megabytes(ms []Memory, value func(Memory) uint64) string {
	var total uint64
	var each []string
	for _, m := range ms {
		total += value(m)
		each = append(each, fmt.Sprintf("%.1f", float64(value(m))/(1<<20)))
	}
	return fmt.Sprintf("%8.1f  %s", float64(total)/(1<<20), strings.Join(each, " "))
}

// errSlow is the only error that a busy machine can cause.
var errSlow = errors.New("p99 during the move")

// check returns an error for each bad result. If only the latency is bad, the error wraps errSlow
// directly.
func (r *report) check() error {
	var errs []error
	if ratio := r.ratio(); ratio > maxRatio {
		errs = append(errs, fmt.Errorf("%w: %.1f times the p99 without a move, want at most %d", errSlow, ratio, maxRatio))
	}
	if peak, _ := r.extra(); peak > maxExtra {
		errs = append(errs, fmt.Errorf("the move needs %d MB, want at most %d", peak>>20, maxExtra>>20))
	}
	for i := range r.Phases {
		if p := &r.Phases[i]; p.Admitted > 0 || p.Failed > 0 {
			errs = append(errs, fmt.Errorf("phase %d: empty buckets admitted %d requests, and %d requests failed", i, p.Admitted, p.Failed))
		}
	}
	if len(errs) == 1 {
		return errs[0]
	}
	return errors.Join(errs...)
}
