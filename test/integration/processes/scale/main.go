// Scale measures what users feel when a replica joins a cluster with a million buckets.
//
//	go run -C test/integration ./processes/scale                 # a million keys, 10,000 requests per second
//	go run -C test/integration ./processes/scale -keys 100000 -rate 5000
//
// Three replicas own the buckets and decide a steady load. Then a fourth replica joins, and a
// quarter of the buckets moves. Each replica is a process, with real sockets on loopback.
//
// Most buckets are half empty, and get no token back during the run. Some thousand others are
// empty, and must deny every request. The program reports three phases:
//
//	before   three replicas
//	during   from the start of the fourth replica until all partitions have arrived and have a standby
//	after    four replicas
//
// A latency begins when the request was due. "live" memory is the heap after the last garbage
// collection, and "resident" is the memory of the process according to the operating system.
//
// The exit code is 1 if a charge is forgotten, if an owner admits a request of an empty bucket, if
// 0.1 % of the decisions during or after the move are degraded, or if the move needs more than
// 200 MB of live memory. The four processes nearly fill two cores, so run nothing else meanwhile.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// config has the flags.
type config struct {
	half, empty replica.Keys
	rate        int // requests per second, to all replicas together
	phase       time.Duration
	profile     string
}

func main() {
	child.Main(new(Replica))
	log.SetFlags(0)
	c := config{half: replica.Keys{Limit: "10/day fixed"}, empty: replica.Keys{Limit: "1/day fixed"}}
	flag.IntVar(&c.half.Count, "keys", 1_000_000, "`number` of half empty buckets")
	flag.IntVar(&c.empty.Count, "empty", 3000, "`number` of empty buckets")
	flag.IntVar(&c.rate, "rate", 10_000, "requests per `second`, to all replicas together")
	flag.DurationVar(&c.phase, "phase", 5*time.Second, "duration of the phases before and after the join")
	flag.StringVar(&c.profile, "profile", "", "`directory` for a CPU profile of each replica during the move")
	flag.Parse()
	if flag.NArg() > 0 || c.half.Count < 1 || c.empty.Count < 1 || c.rate < 3 || c.phase <= 0 {
		log.Fatal("scale: every flag must be positive, the rate at least 3, and there are no arguments")
	}
	r, err := measure(context.Background(), c)
	if err != nil {
		log.Fatal("scale: ", err)
	}
	fmt.Print(r.text())
	if err := r.check(); err != nil {
		log.Fatal("scale: ", err)
	}
}
