//go:build nightly && unix

// Package export times the export of docs/usage.md on three real replicas:
//
//	go test -C test/integration -tags nightly -run - -bench . -benchtime 1x ./processes/export
package export

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

func TestMain(m *testing.M) {
	child.Main(new(Replica))
	os.Exit(m.Run())
}

var customers = replica.Keys{Limit: "1000/second; quota = 100000/year calendar", Count: 100_000}

// Replica has the methods that the benchmark calls in a child process.
type Replica struct{ replica.Server }

// Export goes through the customers one after the other, and counts those that fail.
func (r *Replica) Export(_ child.None, failed *int) error {
	ctx, node, plan := context.Background(), r.Node, customers.Rule()
	record := func(customer string, _ time.Time, used int64) error {
		if used == 0 {
			return fmt.Errorf("%s has lost its usage", customer)
		}
		return nil
	}
	export := func(plan *bucket.Rule, customer string) error {
		quota, err := node.Quota(ctx, plan, customer)
		if err != nil {
			return err // log it, and go on with the next customer; the next run catches up
		}
		return record(customer, quota.End, quota.Used)
	}
	for i := range customers.Count {
		if err := export(plan, customers.Key(i)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			*failed++
		}
	}
	return nil
}

// CPU returns the processor time that the process has used.
func (*Replica) CPU(_ child.None, used *time.Duration) error {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	*used = time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	return err
}

func BenchmarkExport(b *testing.B) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	var replicas []*child.Process
	var seeds []string
	for i := range 3 {
		p, address, err := replica.Start(b.Context(), replica.Config{Name: fmt.Sprint("replica-", i), Seeds: seeds, LogLevel: replica.Quiet}, child.Options{})
		must(err)
		b.Cleanup(p.Kill)
		replicas, seeds = append(replicas, p), append(seeds, address)
	}
	must(replica.Await(replica.Settled, replicas...))
	must(child.Do(replicas[0], "Charge", replica.Charge{Keys: customers, Tokens: 7}))
	must(replica.Await(replica.AtRest, replicas...))
	cpu := func() (sum time.Duration) {
		times, err := child.CallAll[child.None, time.Duration](replicas, "CPU", child.Same(child.None{}))
		must(err)
		for _, t := range times {
			sum += t
		}
		return sum
	}

	before, failed := cpu(), 0
	for b.Loop() {
		n, err := child.Call[child.None, int](replicas[0], "Export", child.None{})
		must(err)
		failed += n
	}
	b.ReportMetric(b.Elapsed().Seconds()/float64(b.N), "wall-s/op")
	b.ReportMetric((cpu()-before).Seconds()/float64(b.N), "cpu-s/op")
	b.ReportMetric(float64(failed)/float64(b.N), "failed/op")
}
