// Command soak runs a cluster of processes under load for a long time, and checks that no replica
// uses more and more memory, goroutines or file descriptors.
//
//	go run -C test/integration ./processes/soak -minutes 30
//
// There are five replicas with a secret. Three of them run the whole time. The other two are
// replaced again and again: soak stops or kills the process, and starts a new process with the
// same name.
//
// Each replica sends requests for four kinds of keys: hot keys that all replicas use, keys with
// steady use, idle keys with one request per minute, and random keys that never return.
//
// All replicas save snapshots in one directory. For the staying replicas it hangs during the second
// half, and ignores the contexts of the calls. Afterwards they must save again.
//
// Each staying replica is measured every second, after a garbage collection. The first half of the
// time is for warming up. For the second half, soak computes a line of least squares for each
// figure. The line may rise by a tenth of the mean, or by the needs of a few connections. No
// decision may fail.
//
// Warming up takes three minutes: the idle keys reach their limit after two, and then their denials
// are cached. A run of less than six minutes may take that for a leak.
//
// The replicas need about one core together: on less, Close can't report all degraded charges in
// time. The program draws docs/soak.svg, with a grey line for each replacement.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

func main() {
	child.Main(newReplica())
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	flags := flag.NewFlagSet("soak", flag.ContinueOnError)
	minutes := flags.Float64("minutes", 30, "duration of the test")
	interval := flags.Duration("every", 10*time.Second, "time between two replacements")
	rate := flags.Int("rate", 3000, "`requests` per second of each replica")
	svg := flags.String("svg", "../../docs/soak.svg", "file for the chart; \"\" draws none")
	if err := flags.Parse(args); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "soak")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s := &soak{snapshots: dir, interval: *interval, rate: *rate, duration: time.Duration(*minutes * float64(time.Minute)), out: out}
	if err := s.run(ctx); err != nil {
		return err
	}
	if *svg != "" {
		if err := os.WriteFile(*svg, draw(s), 0o644); err != nil {
			return err
		}
	}
	return s.check()
}
