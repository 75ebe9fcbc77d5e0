package cluster_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

var hourlyLog = bucket.MustRule("api", "1000/hour log")

func withMemory(bytes int64) sim.Option { return func(c *cluster.Config) { c.MaxMemory = bytes } }

// logCustomers returns 30,000 keys and the default MaxMemory. Only the nightly run has that size;
// the others divide both by 64.
func logCustomers() (keys []string, memory sim.Option) {
	divisor := size.Of(64, 64, 1)
	return keysOf(30_000 / divisor), withMemory(128 << 20 / int64(divisor))
}

// forEachKey calls f for all keys, up to 500 at a time.
func forEachKey(keys []string, f func(i int, key string)) {
	var calls sync.WaitGroup
	for i, key := range keys {
		calls.Go(func() { f(i, key) })
		if i%500 == 499 {
			calls.Wait()
		}
	}
	calls.Wait()
}

// sendRounds charges each key once in each round, and wants all requests to pass.
func sendRounds(s *sim.Cluster, keys []string, rounds int, tokens int64, pause time.Duration) {
	for range rounds {
		forEachKey(keys, func(i int, key string) {
			if d := s.Replicas[i%len(s.Replicas)].MustTake(hourlyLog, key, tokens); !d.Allowed && !s.Failed() {
				s.Errorf("Take(%s) = %+v, want allowed", key, d)
			}
		})
		time.Sleep(pause)
	}
}

// sendAtTheLimitsPace charges each key one token, in the time in which hourlyLog allows one.
func sendAtTheLimitsPace(s *sim.Cluster, keys []string) {
	const batches = 36
	for batch := range slices.Chunk(keys, len(keys)/batches+1) {
		sendRounds(s, batch, 1, 1, time.Hour/1000/batches)
	}
}

func wantLogsOf(s *sim.Cluster, keys []string, tokens int64) {
	s.Helper()
	used := make([]int64, len(keys))
	forEachKey(keys, func(i int, key string) { used[i] = 1000 - s.Replicas[0].Left(hourlyLog, key) })
	if wrong := slices.DeleteFunc(used, func(n int64) bool { return n == tokens }); len(wrong) > 0 {
		s.Errorf("%d of %d keys have a wrong usage, such as %d; want %d", len(wrong), len(keys), wrong[0], tokens)
	}
}

// Customers who use little of a large limit take little memory.
func TestManyCustomersFitALongLog(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		keys, memory := logCustomers()
		r := s.Start(1, memory)[0]
		s.Settle()
		sendRounds(s, keys, 60, 1, 59*time.Second)
		wantLogsOf(s, keys, 60)
		s.Logf("%+v", r.Metrics().Buckets)
	})
}

func TestLongLogsOutliveARollingRestart(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		keys, memory := logCustomers()
		s.Start(3, memory)
		s.Settle()
		rounds := size.Of(3, 3, 60)
		sendRounds(s, keys, rounds, int64(60/rounds), time.Second)
		for _, r := range slices.Clone(s.Replicas) {
			s.Leave(r)
			s.Start(1, memory)
			s.Settle()
		}
		wantLogsOf(s, keys, 60)
	})
}

// busyLogCustomers is like logCustomers, but returns as many keys as nearly fill one replica with
// logs of 900 tokens.
func busyLogCustomers() (keys []string, memory sim.Option) {
	keys, memory = logCustomers()
	return keys[:len(keys)/3], memory
}

func TestLongLogsOutliveACrash(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		keys, memory := busyLogCustomers()
		s.Start(3, memory)
		s.Settle()
		sendRounds(s, keys, 3, 300, 10*time.Second) // such a burst is faster than its copies
		used := int64(900)
		for range 2 { // the second crash shows that the new standby got the logs
			for range 5 {
				sendAtTheLimitsPace(s, keys)
				used++
			}
			time.Sleep(sim.CopyDelay)
			s.Crash(s.Replicas[0])
			s.Settle()
			wantLogsOf(s, keys, used)
		}
	})
}

func TestLongLogsOutliveARestartOfAll(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		keys, memory := busyLogCustomers()
		dir := saved(cluster.Dir(t.TempDir()))
		s.Start(3, memory, dir)
		s.Settle()
		sendRounds(s, keys, 3, 300, maxSaveDelay)
		for _, replicas := range []int{1, 3} {
			endAll(s, nil, false)
			s.StartAnew(replicas, memory, dir)
			s.Settle()
			wantLogsOf(s, keys, 900)
		}
	})
}
