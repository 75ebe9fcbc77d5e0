package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

const (
	hotKeys    = 4
	steadyKeys = 2000
	idleKeys   = 3000
	idleTime   = time.Minute // between two requests for an idle key

	// loadInterval is short, so that few requests are sent at the same time.
	loadInterval = 10 * time.Millisecond
)

// sendLoad sends rate requests per second to the node until ctx is done.
func sendLoad(ctx context.Context, node *cluster.Node, rate int, counts *counts) {
	hot, steady := bucket.MustRule("hot", "1000/second"), bucket.MustRule("steady", "5/second; 100/minute")
	idle, random := bucket.MustRule("idle", "10/hour"), bucket.MustRule("random", "1/second; penalty 3/minute")
	take := func(rule *bucket.Rule, key string) {
		d, err := node.Take(ctx, rule, key, 1)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			counts.errors.Add(1)
		case d.Degraded:
			counts.degraded.Add(1)
		}
		counts.decisions.Add(1)
	}
	ticker := time.NewTicker(loadInterval)
	defer ticker.Stop()
	began, n, idleSent := time.Now(), 0, 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for range int(int64(rate) * int64(loadInterval) / int64(time.Second)) {
			switch n++; n % 3 {
			case 0:
				take(hot, "hot "+strconv.Itoa(n%hotKeys))
			case 1:
				take(steady, "steady "+strconv.Itoa(rand.N(steadyKeys)))
			default:
				take(random, fmt.Sprintf("random %x", rand.Uint64()))
			}
		}
		for due := int(time.Since(began) * idleKeys / idleTime); idleSent < due; idleSent++ {
			take(idle, "idle "+strconv.Itoa(idleSent%idleKeys))
		}
	}
}
