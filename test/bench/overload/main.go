//go:build linux

// Overload measures whether limits hold while a service has too much work. Simulated time can't
// show that, because it has no run queue. The program needs Linux, root and redis-server:
//
//	export GOWORK=off
//	go run ./overload                            # all stories three times, about 30 minutes
//	go run ./overload -stories flood -runs 1     # a short look
//	go run ./overload -stories flood -replicas 5 -rate '10/second sliding' -slots 50
//
// Each replica is a process with a CPU limit, whose HTTP handler computes for 3 ms. Every API key
// has a rate and a quota. One service uses Shoal with default settings. A second one, which runs at
// the same time, uses redis_rate and a script for the quota. Redis itself has no CPU limit.
//
// The stories are:
//
//	flood    clients ask again as soon as they have an answer, and give up after 10 s
//	spike    requests arrive at six times the capacity, whatever happens to earlier ones
//	deploy   a flood, in which one replica joins and another one leaves
//	kill     a flood, in which one replica gets SIGKILL
//	hotspot  a flood of one replica, while the others have little to do
//	attack   one key asks over 300 connections, beside 20 honest requests a second
//	freeze   20 requests a second, while one or two replicas get SIGSTOP for 2 to 20 s
//	rush     requests arrive at random times at twice the capacity, and give up after 1 s
//	query    a rush, in which each handler first waits 50 ms for a query
//	batch    one replica runs a batch job beside 20 requests a second, and the others share 20
//	loop     the same, while the job wants 2,000 checks a second, first enforced and then switched off
//
// In the last two, each replica has one processor and no CPU limit, and the services take turns.
//
// In each story, keys that are used up or blocked send 10 requests a second. Afterwards the usage
// of each quota is compared with the requests that the handlers have served. A figure in the table
// is the median of the runs, with minimum and maximum in brackets.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

// The limiters under test.
const shoal, redisRate = "shoal", "redis"

// plan has the settings of a run.
type plan struct {
	replicas, millicores, clients int
	length                        time.Duration // of a flood
	clientTimeout                 time.Duration // after which a client gives up
	query                         time.Duration // that a handler waits before it computes
	busy                          int           // goroutines of a batch job
	rules                         Rules
	logs                          string // a directory, or "" to delete the logs
}

func defaultPlan() plan {
	return plan{
		replicas: 3, millicores: 100, clients: 960, length: time.Minute, clientTimeout: 10 * time.Second, busy: 12,
		rules: Rules{Rate: fmt.Sprint(rate, "/second")},
	}
}

func main() {
	child.Main(new(Replica))
	p := defaultPlan()
	names := flag.String("stories", "flood,spike,deploy,kill,hotspot,attack,freeze,rush,query,batch,loop", "the stories to play")
	limiters := flag.String("limiters", shoal+","+redisRate, "the limiters to compare")
	runs := flag.Int("runs", 3, "runs of each story")
	flag.IntVar(&p.replicas, "replicas", p.replicas, "replicas of each service, at least 2")
	flag.IntVar(&p.millicores, "millicores", p.millicores, "the CPU limit of a replica")
	flag.IntVar(&p.busy, "busy", p.busy, "busy goroutines in a batch job")
	flag.IntVar(&p.clients, "clients", p.clients, "clients in a flood")
	flag.DurationVar(&p.length, "time", p.length, "the length of a flood")
	flag.StringVar(&p.rules.Rate, "rate", p.rules.Rate, "Shoal's rule beside the quota, or nothing")
	flag.Int64Var(&p.rules.Slack, "slack", 0, "the slack of Shoal's quota")
	flag.IntVar(&p.rules.Slots, "slots", 0, "a concurrency limit for each key under Shoal")
	flag.StringVar(&p.logs, "logs", "", "a directory in which the replicas' logs stay")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for name := range strings.SplitSeq(*names, ",") {
		if err := compare(ctx, p, name, strings.Split(*limiters, ","), *runs); err != nil {
			fmt.Fprintln(os.Stderr, "overload:", err)
			os.Exit(1)
		}
	}
}

// compare plays a story with all limiters, and prints a table.
func compare(ctx context.Context, p plan, name string, limiters []string, runs int) error {
	story := stories()[name]
	switch {
	case story == nil:
		return fmt.Errorf("-stories: there is no story %q; -h lists them", name)
	case p.replicas < 2:
		return errors.New("-replicas must be at least 2")
	case p.millicores < 10:
		return errors.New("-millicores must be at least 10")
	case runs < 1:
		return errors.New("-runs must be at least 1")
	}
	p = p.forStory(name)
	work := calibrate()
	results, errs := make([][]result, len(limiters)), make([]error, len(limiters))
	for range runs {
		var services sync.WaitGroup
		for i, limiter := range limiters {
			services.Go(func() {
				r, err := play(ctx, p, limiter, work, story)
				results[i], errs[i] = append(results[i], r), err
			})
			if p.millicores == 0 { // without CPU limits, the services would compete for the cores
				services.Wait()
			}
		}
		services.Wait()
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return printTable(os.Stdout, name, limiters, results)
}
