package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestReleaseAfterClose(t *testing.T) {
	check := func(t *testing.T, n *Node) {
		release, d, err := n.Acquire(t.Context(), bucket.MustRule("export", "2 concurrent"), "alice")
		if err != nil || !d.Allowed {
			t.Fatalf("%+v, %v", d, err)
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
