package cluster_test

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// The goroutines of an idle replica sleep. The tests count how often goroutines start to run, so
// no other test may run at the same time. The runtime counts every eighth start.

// A standalone replica with a full bucket has no timer. A ticker of one second would run 86,400
// times.
func TestIdleStandaloneReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, err := cluster.Start(t.Context(), cluster.Config{})
		setup.Must(t, err)
		defer node.Close()
		if _, err := node.Take(t.Context(), bucket.MustRule("api", "10/second"), "alice", 1); err != nil {
			t.Fatal(err)
		}
		before := wakeUps()
		time.Sleep(24 * time.Hour)
		if n := wakeUps() - before; n > 1000 {
			t.Errorf("the replica woke up %d times in a day", n)
		}
	})
}

func TestIdleCluster(t *testing.T) {
	sim.Long(t)
	// With several threads, other programs on the machine can raise the count by a third.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(t)
		s.Start(3)
		s.Settle()
		time.Sleep(10 * time.Second)
		before := wakeUps()
		time.Sleep(10 * time.Minute)
		if n := float64(wakeUps()-before) / 600 / 3; n > 12 { // memberlist alone has 6
			t.Errorf("each replica woke up %.1f times a second", n)
		}
	})
}

// wakeUps returns how often goroutines have started to run, by the runtime's count.
func wakeUps() (n uint64) {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(sample)
	for _, count := range sample[0].Value.Float64Histogram().Counts {
		n += count
	}
	return n
}
