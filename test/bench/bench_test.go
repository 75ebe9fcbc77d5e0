package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// TestMain makes the test binary a child if the arguments say so, like the program.
func TestMain(m *testing.M) {
	if child.Is() {
		if err := child.Serve(new(Child)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// TestEverySystem runs the whole program with every system, and several rules.
func TestEverySystem(t *testing.T) {
	for _, e := range systems() {
		load := []string{"-callers", "1,8", "-rules", "3"}
		if _, ok := e.system.(connector); !ok {
			load = []string{"-replicas", "2", "-rates", "200,400", "-together", "2", "-rules", "3"}
		}
		t.Run(e.name, func(t *testing.T) { runBriefly(t, e.name, load...) })
	}
}

// TestServices measures services with two replicas.
func TestServices(t *testing.T) {
	for name := range strings.SplitSeq(serviceSystems, ",") {
		t.Run(name, func(t *testing.T) {
			out := runBriefly(t, name, "-replicas", "2", "-rates", "100,200")
			if n := strings.Count(out, "added latency"); n != 2 {
				t.Errorf("%d rows of latencies in\n%s", n, out)
			}
		})
	}
}

// runBriefly runs the program with two loads for 50 ms each, and checks the output. On a busy
// machine nothing may be decided in that time; then longer runs follow.
func runBriefly(t *testing.T, system string, load ...string) (output string) {
	requireInstalled(t, system)
	file := filepath.Join(t.TempDir(), "r.json")
	for _, time := range []string{"50ms", "500ms", "3s"} {
		args := append(load, "-systems", system, "-rounds", "1", "-time", time, "-warmup", "20ms", "-keys", "100", "-json", file)
		var out strings.Builder
		err := bench(t.Context(), args, &out, io.Discard)
		if err == nil {
			err = checkSamples(file)
		}
		if err == nil {
			return out.String()
		}
		t.Logf("with %s: %v", time, err)
	}
	t.Fatal("no valid run")
	return ""
}

// requireInstalled fails the test if the system needs a program that isn't installed.
func requireInstalled(t *testing.T, system string) {
	if e, err := findSystem(system); err != nil {
		t.Fatal(err)
	} else if why := e.missing(); why != "" {
		t.Fatal(why)
	}
}

// checkSamples checks a JSON file with two measurements.
func checkSamples(file string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var r report
	if err := json.Unmarshal(b, &r); err != nil {
		return err
	}
	if len(r.Samples) != 2 {
		return fmt.Errorf("%d samples", len(r.Samples))
	}
	for _, s := range r.Samples {
		// A service's CPU time can be below that of its callers if the machine is busy.
		if s.Decisions < 1 || s.PerSecond <= 0 || s.P50 <= 0 || s.P99 < s.P50 || s.CPU <= 0 && s.Callers > 0 {
			return fmt.Errorf("implausible: %+v", s)
		}
	}
	return nil
}

// TestArrivals has an asker that stops for a second. Requests arrive meanwhile, and are late.
func TestArrivals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &load{asker: stoppingAsker{time.Now()}, keys: 10, callers: []*caller{new(caller)}}
		l.running.Go(func() { l.arrive(fakeTicks{}, 1) })
		sum := l.count(10 * time.Second)
		if n := sum.Latencies.Count() + sum.Failed; n < 990 || n > 1000 {
			t.Errorf("%d requests in 10 s, want 1000", n)
		}
		if p := sum.microseconds(500); p > 2000 {
			t.Errorf("half of the requests took %v µs, want 1 ms", p)
		}
		if sum.Failed < 70 || sum.Failed > 80 || sum.Failure != errLate.Error() {
			t.Errorf("%d requests failed, the last: %s; want those of a second, except for the last 250 ms", sum.Failed, sum.Failure)
		}
	})
}

// TestOverload has an asker that answers far too late. The number of waiting requests stays
// bounded.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &load{asker: slowAsker{}, keys: 10, callers: []*caller{new(caller)}}
		l.running.Go(func() { l.arrive(fakeTicks{}, 1) })
		sum := l.count(30 * time.Second)
		if sum.Failed < 1900 || sum.Failed > 2000 || sum.Failure != errWaiting.Error() {
			t.Errorf("%d of 3000 requests failed, the last: %s; want 2000", sum.Failed, sum.Failure)
		}
	})
}

// fakeTicks has a tick every 10 ms.
type fakeTicks struct{}

func (fakeTicks) Read(b []byte) (int, error) {
	time.Sleep(10 * time.Millisecond)
	binary.NativeEndian.PutUint64(b, 1)
	return 8, nil
}

func (fakeTicks) Close() error { return nil }

// stoppingAsker answers after a millisecond, but not at all from 5 s to 6 s after the start.
type stoppingAsker struct{ start time.Time }

func (s stoppingAsker) ask(int) error {
	at := time.Since(s.start)
	if at > 5*time.Second && at < 6*time.Second {
		time.Sleep(6*time.Second - at)
	}
	time.Sleep(time.Millisecond)
	return nil
}

type slowAsker struct{}

func (slowAsker) ask(int) error {
	time.Sleep(time.Minute)
	return nil
}

// TestDeadOwner kills the owner. The run ends with the reason.
func TestDeadOwner(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	e, err := findSystem("shoal-plain")
	if err != nil {
		t.Fatal(err)
	}
	s := running{name: e.name}
	defer s.wait()
	defer cancel()
	if err := s.start(ctx, e, 0, Shape{10, 1, benchLimits()}); err != nil {
		t.Fatal(err)
	}
	if err := s.all[0].Command.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_, err = s.measure(ctx, plan{time: 100 * time.Millisecond, warmup: 200 * time.Millisecond}, Load{Callers: 4}, 1)
	if err == nil || !strings.Contains(err.Error(), "decided without the owner") {
		t.Errorf("measure() = %v, want an error about requests decided without the owner", err)
	}
}

// With several connections each system call of the rival would carry fewer commands.
func TestPipelinedHasOneConnection(t *testing.T) {
	requireInstalled(t, "redis-pipelined")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4)) // the client's default depends on the cores
	servers, address, err := pipelined{}.launch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = servers[0].Command.Wait() })
	a, err := pipelined{}.connect(t.Context(), address, Shape{Keys: 100, Rules: 1})
	if err != nil {
		t.Fatal(err)
	}
	client := a.(*pipelinedAsker).client
	defer client.Close()
	prime(a, Part{0, 1}, 100)
	list, err := client.Do(t.Context(), client.B().ClientList().Build()).ToString()
	if n := strings.Count(list, "\n"); err != nil || n != 1 {
		t.Errorf("CLIENT LIST = %d connections, %v; want 1", n, err)
	}
}

func TestUsage(t *testing.T) {
	begun := time.Now()
	before := usage{begun, time.Second, 10 * time.Second}
	after := usage{begun.Add(2 * time.Second), 2 * time.Second, 13 * time.Second}
	if system, others := after.since(before); system != time.Second || others != 1 {
		t.Errorf("since() = %v, %v; want 1s, 1", system, others)
	}
	if _, others := before.since(usage{begun.Add(-time.Second), 0, 10 * time.Second}); others != 0 {
		t.Errorf("inaccurate times: got %v other CPUs", others)
	}
}

func TestTable(t *testing.T) {
	got := table{{"system", "p50 µs"}, {"a", "1"}, {"longer name", "1 (2–3)"}}.String()
	const want = "" +
		"|      system |  p50 µs |\n" +
		"|------------:|--------:|\n" +
		"|           a |       1 |\n" +
		"| longer name | 1 (2–3) |\n"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestSpread(t *testing.T) {
	tests := []struct {
		values []float64
		want   string
	}{
		{[]float64{0.0123}, "0.012"},
		{[]float64{3, 1, 2}, "2.00 (1.00–3.00)"},
		{[]float64{10, 20}, "15.0 (10.0–20.0)"},
		{[]float64{9999.6}, "10000"},
		{[]float64{10_000, 9_000, 12_345}, "10.0k (9.0–12.3)"},
		{[]float64{1_020_000, 980_000, 1_100_000}, "1.02M (0.98–1.10)"},
	}
	for _, tt := range tests {
		if got := spreadOf(tt.values, func(v float64) float64 { return v }).String(); got != tt.want {
			t.Errorf("%v: got %q, want %q", tt.values, got, tt.want)
		}
	}
}

func TestReport(t *testing.T) {
	p, err := parsePlan([]string{"-systems", "shoal,none", "-replicas", "3", "-rates", "100,200"})
	if err != nil {
		t.Fatal(err)
	}
	r := newReport(p)
	calm, busy := Load{Replicas: 3, Rate: 100, Together: 1}, Load{Replicas: 3, Rate: 200, Together: 1}
	r.Samples = []sample{
		{System: "shoal", Load: calm, Decisions: 300, PerSecond: 300, P50: 100, P99: 200, CPU: 50, CallerCPU: 12.3},
		{System: "shoal", Load: busy, Decisions: 600, PerSecond: 600, P50: 100, P99: 200, CPU: 40, Others: 1.5},
		{System: "none", Load: calm, Decisions: 300, PerSecond: 300, P50: 400, P99: 600, CPU: 25},
		{System: "none", Load: busy, Decisions: 500, PerSecond: 500, P50: 9000, P99: 9000, CPU: 40, Others: 1.5, Failed: 100, Failure: "why"},
	}
	const summary = "" +
		"| replicas | requests/s, each |                          |           shoal |            none |\n" +
		"|---------:|-----------------:|-------------------------:|----------------:|----------------:|\n" +
		"|        3 |              100 | added latency, p50 (p99) | 0.100 (0.20) ms | 0.400 (0.60) ms |\n" +
		"|          |                  |        CPU for a request |           50 µs |           25 µs |\n" +
		"|        3 |              200 | added latency, p50 (p99) | 0.100 (0.20) ms |      overloaded |\n" +
		"|          |                  |        CPU for a request |           40 µs |               – |\n"
	text := r.text()
	for _, want := range []string{
		"medians of 5 rounds of 1s; 10000 keys; ", summary, "THE MACHINE WAS BUSY: other programs used 0.8 CPUs (up to 1.5)",
		" 50.0 |          12.3 |", "Times those of shoal", "|   none | 3 replicas, 100/s each |        1.00 | 4.00 | 3.00 | 0.500 |\n", "none, 3 replicas, 200/s each: failures in round 0; the last: why\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	for i := range r.Samples {
		r.Samples[i].Others = 0.02
	}
	if text := r.text(); strings.Contains(text, "BUSY") {
		t.Errorf("an idle machine is busy:\n%s", text)
	}
}

func TestFlags(t *testing.T) {
	tests := []struct{ args, want string }{
		{"-callers 64,x", `-callers: "x" is not a number`},
		{"-callers 0", "from 1 to"},
		{"-callers 8,8", "8 is listed twice"},
		{"-replicas 0", "-replicas: "},
		{"-rates 1e3", `-rates: "1e3" is not a number`},
		{"-systems shoal,redis", `-systems: "redis" is none of shoal,`},
		{"-systems shoal,shoal", "shoal is listed twice"},
		{"-rounds 0 -rates 0", "-rates: "},
		{"-rounds 0 -rates 0", "-rounds: 0"},
		{"-time 1ms", "-time: 1ms"},
		{"-warmup -1s", "-warmup: -1s"},
		{"-keys 0", "-keys: 0"},
		{"-rules 17", "-rules: 17"},
		{"-limits 5/minute", "-limits: with a slack of 1000: "},
		{"-profile /nowhere/at/all", "not a dir"},
		{"shoal", `unexpected argument "shoal"`},
		{"-colour", "colour"},
	}
	for _, tt := range tests {
		_, err := parsePlan(strings.Fields(tt.args))
		var faulty *flagError
		if !errors.As(err, &faulty) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v, want one with %q", tt.args, err, tt.want)
		}
	}
	if _, err := parsePlan([]string{"-h"}); !errors.Is(err, flag.ErrHelp) || !strings.Contains(err.Error(), "shoal-slack") {
		t.Errorf("parsePlan(-h) = %v, want flag.ErrHelp with a usage that lists shoal-slack", err)
	}
}
