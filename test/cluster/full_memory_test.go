package cluster_test

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

const (
	// smallMemory holds about 15,000 keys of one rule, or 2,300 short logs.
	smallMemory   = 1 << 20
	allPartitions = 1024
)

// aloneAndInACluster runs a story with one replica, and as a long test with three.
func aloneAndInACluster(t *testing.T, name string, story func(s *sim.Cluster)) {
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprintf("%s on %d", name, replicas), func(t *testing.T) {
			if replicas > 1 {
				sim.Long(t)
			}
			sim.Run(t, func(s *sim.Cluster) {
				s.Start(replicas, withMemory(smallMemory))
				s.Settle()
				story(s)
			})
		})
	}
}

// visitors are new keys, each of which comes once.
type visitors struct {
	keys, requests int
	cost           int64
}

// keySource invents keys in some partitions. There is a shared bucket for each partition, so few
// partitions scale those down with the memory.
type keySource struct {
	partitions, tried int
}

func (k *keySource) next(r *sim.Replica, rule *bucket.Rule, n int) (keys []string) {
	for ; len(keys) < n; k.tried++ {
		if key := strconv.Itoa(k.tried); k.partitions == allPartitions || r.Locate(rule, key).Partition < k.partitions {
			keys = append(keys, key)
		}
	}
	return keys
}

// send spreads the visitors over a time, and returns how many requests are denied.
func (v visitors) send(s *sim.Cluster, rule *bucket.Rule, source *keySource, during time.Duration) int64 {
	const batches = 50
	var denied atomic.Int64
	start := time.Now()
	for batch := range batches {
		forEachKey(source.next(s.Replicas[0], rule, v.keys/batches), func(i int, key string) {
			for range v.requests {
				if !s.Replicas[i%len(s.Replicas)].MustTake(rule, key, v.cost).Allowed {
					denied.Add(1)
				}
			}
		})
		time.Sleep(time.Until(start.Add(during * time.Duration(batch+1) / batches)))
	}
	return denied.Load()
}

// New visitors come at a rate that the memory can hold. A flood of invented keys fills it once. Two
// periods later, no visitor is denied.
func TestFloodEnds(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		limit      string
		partitions int
		honest     visitors // in a period
		invented   visitors // for each replica
	}{
		{"100/minute", allPartitions, visitors{40_000, 1, 10}, visitors{25_000, 1, 100}},
		{"100/minute leaky burst 100", allPartitions, visitors{40_000, 1, 10}, visitors{25_000, 1, 100}},
		{"100/minute fixed", allPartitions, visitors{8000, 1, 40}, visitors{25_000, 1, 100}},
		{"100/minute fixed aligned", allPartitions, visitors{8000, 1, 40}, visitors{25_000, 1, 100}},
		{"100/minute sliding", allPartitions, visitors{5000, 1, 40}, visitors{25_000, 1, 100}},
		{"10/minute log", allPartitions, visitors{1800, 1, 4}, visitors{5000, 1, 10}},
		{"1000/minute log", 32, visitors{800, 6, 10}, visitors{4000, 1, 10}},
	} {
		aloneAndInACluster(t, tt.limit, func(s *sim.Cluster) {
			rule, source := bucket.MustRule("api", tt.limit), &keySource{partitions: tt.partitions}
			for range s.Replicas {
				tt.invented.send(s, rule, source, time.Second/2)
			}
			var denied [3]int64
			for period := range denied {
				denied[period] = tt.honest.send(s, rule, source, time.Minute)
			}
			if denied[0] == 0 || denied[2] > 0 {
				s.Errorf("%d requests are denied in the periods after the flood, want some in the first, and none in the third", denied)
			}
		})
	}
}

// The costs of a flood's requests come afterwards, and put the shared buckets into debt. Two periods
// later, no visitor is denied.
func TestDebtsOfAFloodEnd(t *testing.T) {
	sim.Long(t)
	for _, limit := range []string{"100/minute", "100/minute fixed"} {
		aloneAndInACluster(t, limit, func(s *sim.Cluster) {
			rule, source := bucket.MustRule("api", limit), &keySource{partitions: allPartitions}
			forEachKey(source.next(s.Replicas[0], rule, 40_000), func(i int, key string) {
				chargeAfterwards(s, s.Replicas[i%len(s.Replicas)], rule, key, 100)
			})
			honest := visitors{1000, 1, 10}
			var denied [3]int64
			for period := range denied {
				denied[period] = honest.send(s, rule, source, time.Minute+time.Second)
			}
			if denied[0] == 0 || denied[2] > 0 {
				s.Errorf("%d requests are denied in the periods after the flood, want some in the first, and none in the third", denied)
			}
		})
	}
}

// flood fills the memory of a replica for the rule "api", again and again.
type flood struct {
	s     *sim.Cluster
	owner *sim.Replica
	keys  int // invented so far
}

// newFlood leaves room for only a few keys, so that it takes little to fill the memory.
func newFlood(s *sim.Cluster, owner *sim.Replica) *flood {
	f, lasting := &flood{s: s, owner: owner}, bucket.MustRule("api", "1/week")
	for _, key := range f.fill(lasting)[:200] {
		owner.MustReset(lasting, key)
	}
	time.Sleep(time.Minute) // until the sweep
	return f
}

// fill invents keys until one finds no room, and returns the others.
func (f *flood) fill(rule *bucket.Rule) (keys []string) {
	name := f.owner.Name()
	for {
		f.keys++
		key := fmt.Sprint("invented ", f.keys)
		if f.owner.Locate(rule, key).Assigned != name {
			continue
		}
		f.owner.MustTake(rule, key, 1)
		if f.isShared(rule, key) {
			return keys
		}
		keys = append(keys, key)
	}
}

func (f *flood) isShared(rule *bucket.Rule, key string) bool {
	usage, err := f.owner.Usage(f.s.Context(), rule, key)
	setup.Must(f.s, err)
	return usage.Shared
}

// during calls do while the memory is full, and returns when there is room again.
func (f *flood) during(do func()) {
	rule := bucket.MustRule("api", "1/second")
	f.fill(rule)
	do()
	for probe := f.owner.KeyOf(rule, 0); f.isShared(rule, probe); {
		time.Sleep(time.Second)
	}
}

// An attacker tries one key throughout a flood that comes and goes. Its costs are known in advance,
// so it gets about twice its limit.
func TestFloodGivesAKeyItsLimitOnceMore(t *testing.T) {
	sim.Long(t)
	const rounds = 20
	for _, limit := range []string{
		"100/day", "100/day leaky burst 100", "100/day fixed", "100/day fixed aligned", "100/day calendar", "100/day sliding", "10/day log", "100/day log",
	} {
		aloneAndInACluster(t, limit, func(s *sim.Cluster) {
			rule, owner, requester := bucket.MustRule("api", limit), s.Replicas[0], s.Replicas[len(s.Replicas)-1]
			cost, flood := rule.Limits()[0].Count, newFlood(s, owner)
			key, start, got := owner.KeyOf(rule, 0), time.Now(), int64(0)
			take := func() { got += requester.MustTake(rule, key, cost).Receipt.Tokens() }
			for range rounds {
				flood.during(take)
				take()
			}
			// The key's own bucket and the shared one can each give it a burst and the refill.
			refill := int64(math.Ceil(float64(cost) * time.Since(start).Hours() / 24))
			if bound := 2 * (cost + refill); got < cost || got > bound {
				s.Errorf("the key got %d tokens, want %d to %d", got, cost, bound)
			}
		})
	}
}

// chargeAfterwards charges a cost as the middleware does under PeekFirst.
func chargeAfterwards(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string, cost int64) {
	_, err := r.Adjust(s.Context(), rule, key, cost)
	if errors.Is(err, bucket.ErrNoDebt) {
		_, err = r.TakeAtMost(s.Context(), rule, key, cost)
	}
	setup.Must(s, err)
}
