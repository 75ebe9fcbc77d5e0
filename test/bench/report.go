package main

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"
)

// sample is one measurement: a system with a load, in one round.
type sample struct {
	System string `json:"system"`
	Load
	Round     int     `json:"round"`
	Decisions int64   `json:"decisions"`
	Failed    int64   `json:"failed"`
	Degraded  int64   `json:"degraded,omitempty"` // a part of Decisions; only with a handler
	Failure   string  `json:"failure,omitempty"`  // the last one
	PerSecond float64 `json:"decisionsPerSecond"`
	P50       float64 `json:"p50Microseconds"`
	P99       float64 `json:"p99Microseconds"`
	CPU       float64 `json:"cpuMicroseconds"`    // for a decision, without CallerCPU
	CallerCPU float64 `json:"callerMicroseconds"` // for a request without a limiter; 0 if not measured
	Others    float64 `json:"othersCPUs"`         // kept busy by other programs
}

// report is the result of a run.
type report struct {
	Date      time.Time `json:"date"`
	Go        string    `json:"go"`
	Platform  string    `json:"platform"`
	Condition string    `json:"condition"`
	Shape
	Samples []sample `json:"samples"`

	plan plan
}

func newReport(p plan) report {
	r := report{
		Date:      time.Now(),
		Go:        runtime.Version(),
		Platform:  runtime.GOOS + "/" + runtime.GOARCH,
		Condition: fmt.Sprintf("%d CPUs", runtime.NumCPU()), // that this process may use
		Shape:     p.shape,
		plan:      p,
	}
	if n := runtime.GOMAXPROCS(0); n != runtime.NumCPU() {
		r.Condition += fmt.Sprintf(", GOMAXPROCS %d", n)
	}
	if p.millicores > 0 {
		r.Condition += fmt.Sprintf(", each replica limited to %d millicores", p.millicores)
	}
	if p.profile != "" {
		r.Condition += ", while being profiled"
	}
	return r
}

// write writes the file of the plan.
func (r report) write(p plan) error {
	if p.json == "" {
		return nil
	}
	b, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(p.json, append(b, '\n'), 0o644)
}

// text returns the output of the program.
func (r report) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; %s; all processes on %s; %s %s; %s\n", r.plan.figures(), r.Shape.describe(), r.Condition, r.Go, r.Platform, r.Date.Format(time.DateOnly))
	if others := spreadOf(r.Samples, func(s sample) float64 { return s.Others }); others.median > busyCPUs {
		fmt.Fprintf(&b, "THE MACHINE WAS BUSY: other programs used %.1f CPUs (up to %.1f). Don't publish these figures.\n", others.median, others.max)
	}
	b.WriteByte('\n')
	if len(r.plan.rates) > 0 {
		fmt.Fprintf(&b, "%s\n", r.summary())
	}
	if len(r.plan.systems) > 1 {
		fmt.Fprintf(&b, "Times those of %s, round by round:\n\n%s\n", r.plan.systems[0].name, r.ratios())
	}
	fmt.Fprintf(&b, "All figures, with minimum and maximum; CPU for a decision; subtracted: CPU of the callers alone; others: CPUs that other programs kept busy:\n\n%s", r.figures())
	r.eachLoad(func(l Load) {
		for _, e := range r.plan.systems {
			for _, s := range r.of(e.name, l) {
				if s.Failed > 0 {
					fmt.Fprintf(&b, "\n%s, %v: failures in round %d; the last: %s", e.name, l, s.Round, s.Failure)
					break
				}
			}
		}
	})
	return strings.TrimSuffix(b.String(), "\n") + "\n"
}

const (
	// busyCPUs is the number of CPUs that other programs may use during a valid measurement.
	busyCPUs = 0.1
	// maxFailed is the largest percentage of failed requests of a system that isn't overloaded.
	maxFailed = 1
)

// failed returns the percentage of failed requests.
func (s sample) failed() float64 { return 100 * float64(s.Failed) / float64(s.Failed+s.Decisions) }

// degraded returns the percentage of degraded decisions.
func (s sample) degraded() float64 { return 100 * float64(s.Degraded) / float64(s.Decisions) }

func overloaded(of []sample) bool { return spreadOf(of, sample.failed).median > maxFailed }

// summary returns the table for the documentation.
func (r report) summary() table {
	t := table{{"replicas", "requests/s, each", ""}}
	for _, e := range r.plan.systems {
		t[0] = append(t[0], e.name)
	}
	r.eachLoad(func(l Load) {
		latency := []string{fmt.Sprint(l.Replicas), fmt.Sprint(l.Rate), "added latency, p50 (p99)"}
		cpu := []string{"", "", "CPU for a request"}
		if l.Handler > 0 {
			cpu[2] = "degraded decisions"
		}
		for _, e := range r.plan.systems {
			of := r.of(e.name, l)
			if overloaded(of) {
				latency, cpu = append(latency, "overloaded"), append(cpu, "–")
				continue
			}
			p50, p99 := spreadOf(of, func(s sample) float64 { return s.P50 }), spreadOf(of, func(s sample) float64 { return s.P99 })
			latency = append(latency, fmt.Sprintf("%.3f (%.2f) ms", p50.median/1000, p99.median/1000))
			if l.Handler > 0 {
				cpu = append(cpu, fmt.Sprintf("%.1f %%", spreadOf(of, sample.degraded).median))
				continue
			}
			cpu = append(cpu, fmt.Sprintf("%.0f µs", spreadOf(of, func(s sample) float64 { return s.CPU }).median))
		}
		t = append(t, latency, cpu)
	})
	return t
}

// column is a figure in a table.
type column struct {
	name   string
	figure func(sample) float64
}

func columns() []column {
	return []column{
		{"decisions/s", func(s sample) float64 { return s.PerSecond }},
		{"p50 µs", func(s sample) float64 { return s.P50 }},
		{"p99 µs", func(s sample) float64 { return s.P99 }},
		{"CPU µs", func(s sample) float64 { return s.CPU }},
	}
}

// figures returns a table with all figures.
func (r report) figures() table {
	t := table{{"system", "load"}}
	all := append(columns(), column{"subtracted µs", func(s sample) float64 { return s.CallerCPU }},
		column{"failed %", sample.failed}, column{"others", func(s sample) float64 { return s.Others }})
	for _, c := range all {
		t[0] = append(t[0], c.name)
	}
	r.eachLoad(func(l Load) {
		for _, e := range r.plan.systems {
			row := []string{e.name, l.String()}
			for _, c := range all {
				row = append(row, spreadOf(r.of(e.name, l), c.figure).String())
			}
			t = append(t, row)
		}
	})
	return t
}

// ratios returns a table that compares every system with the first, unless one of both is
// overloaded.
func (r report) ratios() table {
	t := table{{"system", "load"}}
	for _, c := range columns() {
		t[0] = append(t[0], strings.TrimSuffix(c.name, " µs"))
	}
	r.eachLoad(func(l Load) {
		first := r.of(r.plan.systems[0].name, l)
		for _, e := range r.plan.systems[1:] {
			of := r.of(e.name, l)
			if overloaded(first) || overloaded(of) {
				continue
			}
			row := []string{e.name, l.String()}
			for _, c := range columns() {
				var quotients []float64
				for i := range of { // both have the order of the rounds
					quotients = append(quotients, c.figure(of[i])/c.figure(first[i]))
				}
				row = append(row, spreadOf(quotients, func(q float64) float64 { return q }).String())
			}
			t = append(t, row)
		}
	})
	return t
}

func (r report) eachLoad(do func(Load)) {
	for _, replicas := range r.plan.replicas {
		for _, l := range r.plan.loads(replicas) {
			do(l)
		}
	}
}

// of returns the samples of a system with a load, by round.
func (r report) of(system string, l Load) []sample {
	var of []sample
	for _, s := range r.Samples {
		if s.System == system && s.Load == l {
			of = append(of, s)
		}
	}
	return of
}
