//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// result is what one run has shown. Lost and extra charges are summed key by key, so they don't
// cancel each other.
type result struct {
	load                             *load
	served, lost, extra              int64 // without the barred keys
	barredServed, attackerServed     int64
	decisions, degraded, suspensions int64
	takenForDead                     int // each survivor counts each lost replica
	failedCloses                     int
}

// audit compares the quotas with the journal of the handlers.
func (s *service) audit(l *load) (result, error) {
	r := result{load: l}
	states, err := s.awaitCalm()
	if err != nil {
		return r, err
	}
	for _, state := range states {
		r.decisions += state.Decisions
		r.degraded += state.Degraded
		r.suspensions += state.Suspensions
	}
	served, err := s.readJournal()
	if err != nil {
		return r, err
	}
	r.attackerServed = served[attackerKey]
	audited := []string{attackerKey}
	for i := range keys {
		audited = append(audited, payingKey(i))
		r.barredServed += served[barredKey(i)]
	}
	for _, key := range audited {
		charged, err := child.Call[string, int64](s.ready[0].Process, "Charged", key)
		if err != nil {
			return r, err
		}
		r.served += served[key]
		r.lost += max(0, served[key]-charged)
		r.extra += max(0, charged-served[key])
	}
	if r.failedCloses, err = s.countInLogs("left before all"); err != nil {
		return r, err
	}
	r.takenForDead, err = s.countInLogs("lost a replica")
	return r, err
}

func (s *service) readJournal() (served map[string]int64, err error) {
	journal, err := os.ReadFile(s.settings.Journal)
	served = map[string]int64{}
	for key := range strings.FieldsSeq(string(journal)) {
		served[key]++
	}
	return served, err
}

func (s *service) countInLogs(text string) (n int, err error) {
	files, err := filepath.Glob(filepath.Join(s.dir, "*.log"))
	for _, file := range files {
		log, err := os.ReadFile(file)
		if err != nil {
			return 0, err
		}
		n += strings.Count(string(log), text)
	}
	return n, err
}

// figure is a row of the table.
type figure struct {
	name  string
	value float64
}

func (r result) figures() []figure {
	l, seconds := r.load, r.load.length.Seconds()
	return []figure{
		{"seconds", seconds},
		{"requests served", float64(r.served)},
		{"charges lost, %", percent(r.lost, r.served)},
		{"extra charges, %", percent(r.extra, r.served)},
		{"served to used-up or blocked keys", float64(r.barredServed)},
		{"goodput: answers in time, a second", float64(l.paying.ok.Load()) / seconds},
		{"latency, p50, ms", l.paying.latency(50)},
		{"latency, p99, ms", l.paying.latency(99)},
		{"latency beside the batch job, p50, ms", l.besideJob.latency(50)},
		{"loop, checks a second", l.loop.Enforced},
		{"loop, with its rule switched off", l.loop.Off},
		{"paying clients refused", float64(l.paying.refused.Load())},
		{"paying clients without an answer", float64(l.paying.failed.Load())},
		{"attacker served, % of its limit", percent(r.attackerServed, int64(rate*(seconds+1)))},
		{"attacker refused, a second", float64(l.attacker.refused.Load()) / seconds},
		{"degraded decisions, %", percent(r.degraded, r.decisions)},
		{"replicas taken for dead", float64(r.takenForDead)},
		{"Close has run out of time", float64(r.failedCloses)},
		{"suspensions", float64(r.suspensions)},
	}
}

func percent(part, whole int64) float64 { return 100 * float64(part) / float64(max(whole, 1)) }

// printTable prints a column for each limiter. results has the runs of each.
func printTable(w io.Writer, story string, limiters []string, results [][]result) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintf(table, "\n%s\t%s\n", strings.ToUpper(story), strings.Join(limiters, "\t"))
	for row, f := range results[0][0].figures() {
		fmt.Fprint(table, f.name)
		for _, runs := range results {
			var values []float64
			for _, r := range runs {
				values = append(values, r.figures()[row].value)
			}
			slices.Sort(values)
			fmt.Fprintf(table, "\t%.1f", values[len(values)/2])
			if len(values) > 1 {
				fmt.Fprintf(table, " [%.1f, %.1f]", values[0], values[len(values)-1])
			}
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}
