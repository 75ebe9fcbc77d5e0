package cluster

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestReleaseAfterClose(t *testing.T) {
	check := func(t *testing.T, n *Node) {
		release, d, err := n.Acquire(t.Context(), bucket.MustRule("export", "2 concurrent"), "alice")
		if err != nil || !d.Allowed {
			t.Fatalf("Acquire() = %+v, %v; want allowed", d, err)
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		began := time.Now()
		release()
		synctest.Wait()
		if took, panics := time.Since(began), n.Metrics().Panics; took > 0 || panics > 0 {
			t.Errorf("the release took %v, with %d panics", took, panics)
		}
	}
	synctest.Test(t, func(t *testing.T) { check(t, start(t, Config{})) })
	simulate(t, 2, func(t *testing.T, nodes []*Node) { check(t, nodes[0]) })
}

func TestNoBackgroundWorkAfterTheEnd(t *testing.T) {
	for _, p := range []phase{failed, stopping, closed} {
		synctest.Test(t, func(t *testing.T) {
			n := start(t, Config{})
			n.life.advance(p)
			n.background("test", func() { t.Errorf("a goroutine has started in phase %d", p) })
			synctest.Wait()
		})
	}
}

func TestRequestsAfterCloseWarnOnce(t *testing.T) {
	for name, request := range map[string]func(*testing.T, *Node){
		"Take": func(t *testing.T, n *Node) { _, _ = n.Take(t.Context(), bucket.MustRule("api", "9/day"), "alice", 1) },
		"Acquire": func(t *testing.T, n *Node) {
			_, _, _ = n.Acquire(t.Context(), bucket.MustRule("jobs", "9 concurrent"), "alice")
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			n := start(t, Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
			for want := range 2 {
				request(t, n)
				request(t, n)
				_ = n.Close() // flushes the log
				if got := strings.Count(log.String(), "close the node last"); got != want {
					t.Errorf("%s: %d warnings, want %d", name, got, want)
				}
			}
		})
	}
}
