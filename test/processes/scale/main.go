// Scale measures what happens when a replica joins a cluster with a million buckets.
//
//	go run ./test/processes/scale                 # a million keys, 10,000 requests per second
//	go run ./test/processes/scale -keys 100000 -rate 5000 -json r.json
//
// Three replicas own the buckets and decide a steady load. Then a fourth replica joins, and a
// quarter of the buckets moves. Each replica is a process with a real cluster.Node and real sockets
// on loopback. The program starts itself for each replica, and controls the processes by net/rpc
// over standard input and output.
//
// # Buckets
//
// The buckets have a limit per hour and are half empty, so no bucket is full before the end. Some
// thousand other buckets are empty. They get requests the whole time, and every request must be
// denied.
//
// # Latency
//
// A request is sent when it is due, also if earlier requests have no answer. The latency begins when
// the request was due. The replicas share the machine with other programs, so compare the phases of
// one run:
//
//	before   three replicas
//	during   from the start of the fourth replica until all partitions and copies have arrived
//	after    four replicas
//
// # Memory
//
// "live" is the heap after the last garbage collection. "resident" is the memory of the process
// according to the operating system. A peak is the sum of the peaks of all processes.
//
// # Result
//
// The exit code is 1 if an empty bucket admits a request, or if the move needs more than 200 MB of
// live memory. The exit code is 3 if only the latency is too high: the 99th percentile during the
// move is more than 5 times the higher one of before and after. On a busy machine, try again then.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

func main() {
	if child.Is() {
		serveReplica()
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx, os.Args[1:])
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return
	}
	fmt.Fprintf(os.Stderr, "scale: %v\n", err)
	if errors.Unwrap(err) == errSlow {
		os.Exit(3)
	}
	os.Exit(1)
}

// config has the flags.
type config struct {
	keys, empty int
	rate        int // requests per second, to all replicas together
	phase       time.Duration
	json        string
	profile     string
}

func parseConfig(args []string) (c config, err error) {
	flags := flag.NewFlagSet("scale", flag.ContinueOnError)
	flags.IntVar(&c.keys, "keys", 1_000_000, "`number` of half empty buckets")
	flags.IntVar(&c.empty, "empty", 3000, "`number` of empty buckets")
	flags.IntVar(&c.rate, "rate", 10_000, "requests per `second`, to all replicas together")
	flags.DurationVar(&c.phase, "phase", 5*time.Second, "duration of the phases before and after the join")
	flags.StringVar(&c.json, "json", "", "`file` for the report as JSON")
	flags.StringVar(&c.profile, "profile", "", "`folder` for a CPU profile of each replica during the move")
	if err := flags.Parse(args); err != nil {
		return config{}, err
	}
	if flags.NArg() > 0 || c.keys < 1 || c.empty < 1 || c.rate < 1 || c.phase <= 0 {
		return config{}, errors.New("every flag must be positive, and there are no arguments")
	}
	return c, nil
}

func run(ctx context.Context, args []string) error {
	c, err := parseConfig(args)
	if err != nil {
		return err
	}
	r, err := measure(ctx, c)
	if err != nil {
		return err
	}
	fmt.Print(r.text())
	if c.json != "" {
		b, err := json.MarshalIndent(r, "", "\t")
		if err != nil {
			return err
		}
		if err := os.WriteFile(c.json, b, 0o644); err != nil {
			return err
		}
	}
	return r.check()
}
