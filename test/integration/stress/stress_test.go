package stress_test

import (
	"crypto/rand"
	"flag"
	"log/slog"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

var calls = flag.Int64("calls", 0, "how many calls TestRealClock makes; 0 chooses by the build tags")

func TestRealClock(t *testing.T) {
	goroutines := runtime.NumGoroutine()
	log, secret := new(sim.Log), []byte(rand.Text()+rand.Text())
	l := newLoad(t, func(seeds []string) *cluster.Node {
		node, err := cluster.Start(t.Context(), cluster.Config{
			Bind: "127.0.0.1:0", Seeds: seeds, Secret: secret, TopKeys: 5,
			// A busy machine must not make the standby decide, which would be a fault with other bounds.
			RequestTimeout: 2 * time.Second,
			Log:            slog.New(slog.NewTextHandler(log, nil)),
		})
		if err != nil {
			t.Fatal(err)
		}
		return node
	}, startWatchdog(t))
	total := *calls
	if total == 0 {
		total = size.Of[int64](200_000, 200_000, 5_000_000)
	}
	l.run(total)
	await(t, "the end of all goroutines", func() bool { return runtime.NumGoroutine() <= goroutines+1 }) // and the watchdog
	if log.Has("panic") {
		t.Error("a replica has recovered from a panic")
	}
	if t.Failed() {
		t.Logf("log of all replicas:\n%s", log)
	}
}

func TestTickingClock(t *testing.T) {
	watchdog := startWatchdog(t)
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(t)
		s.HasTickingClocks = true
		l := newLoad(t, func(seeds []string) *cluster.Node {
			s.Seeds = append([]string{}, seeds...)
			return s.Start(1, func(c *cluster.Config) { c.TopKeys = 5 })[0].Node
		}, watchdog)
		l.rest = 50 * time.Millisecond
		l.run(size.Of[int64](60_000, 60_000, 1_000_000))
	})
}

// patience is how long a test waits for a state. Only a hang takes that long.
const patience = time.Minute

// await waits until a state is reached.
func await(t *testing.T, state string, isReached func() bool) {
	t.Helper()
	for began := time.Now(); !isReached(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > patience {
			t.Errorf("%s has not come within %v", state, patience)
			return
		}
	}
}
