package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// More callers come than the limit admits, evenly or at random, and each hangs up after the same time. They have
// no deadline that would tell the owner. Deadlines and looping workers would hide most of what can go wrong.
func TestCallersThatHangUpUseTheLimit(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		limit    string
		cost     int64
		patience time.Duration
	}{
		{"5/second; 1000/minute fixed", 1, 8 * time.Second},
		{"2/second burst 1", 1, 2 * time.Second},
		{"100/second", 1, 300 * time.Millisecond},
		{"100/second", 1, 100 * time.Millisecond},
		{"10/second leaky burst 100", 1, 2 * time.Second},
		{"100/second leaky burst 100", 1, 200 * time.Millisecond},
		{"100/second leaky burst 1000", 1, time.Second},
		{"20/second fixed aligned", 1, 2 * time.Second},
		{"20/second fixed", 1, 2 * time.Second},
		{"20/second sliding", 1, 2 * time.Second},
		{"20/second log", 1, 2 * time.Second},
		{"20/second; low priority 20%", 1, 2 * time.Second},
		{"90000/minute burst 15000", 3000, 10 * time.Second}, // the tokens of a language model
	} {
		for _, load := range []float64{1.1, 1.5, 5} {
			for _, isEven := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s, for %v, %v times, even=%t", tt.limit, tt.patience, load, isEven), func(t *testing.T) {
					sim.Run(t, func(s *sim.Cluster) {
						used := hangUps(s, bucket.MustRule("provider", tt.limit), tt.cost, tt.patience, load, isEven)
						s.Logf("%s: %.0f %% of the limit is used", t.Name(), 100*used)
						if used < 0.8 {
							s.Error("want at least 80 %")
						}
					})
				})
			}
		}
	}
}

// hangUps returns the share of the rule's first limit that the callers use, once the line has filled.
func hangUps(s *sim.Cluster, rule *bucket.Rule, cost int64, patience time.Duration, load float64, isEven bool) float64 {
	r, first, random := s.StartAlone(), rule.Limits()[0], rand.New(rand.NewPCG(1, 2))
	interval := first.Per * time.Duration(cost) / time.Duration(first.Count)
	// The burst must be used up, and the wait must have grown to the callers' patience.
	warmUp := time.Duration(1.5 * float64(patience+interval*time.Duration(first.Capacity()/cost)) / (load - 1))
	const turns = 300
	begin := time.Now().Add(warmUp)
	end := begin.Add(turns * interval)
	var calls atomic.Int64
	var callers sync.WaitGroup
	for time.Now().Before(end) {
		callers.Go(func() {
			ctx, hangUp := context.WithCancel(s.Context())
			defer hangUp()
			defer time.AfterFunc(patience, hangUp).Stop()
			var err error
			if cost == 1 {
				err = waitOrQueue(ctx, r, rule, "a")
			} else {
				_, err = r.Wait(ctx, rule, "a", cost)
			}
			if now := time.Now(); err == nil && now.After(begin) && now.Before(end) {
				calls.Add(1)
			}
		})
		pause := float64(interval) / load
		if !isEven {
			pause *= random.ExpFloat64()
		}
		time.Sleep(time.Duration(pause))
	}
	callers.Wait()
	return float64(calls.Load()) / turns
}
