//go:build nightly

// These tests check that no count is lost when many replicas end or start at once.

package processes

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// keys has some keys in nearly every partition.
var keys = replica.Keys{Limit: "100/month fixed", Count: 20_000}

// testCluster is a cluster in which all keys have been charged.
type testCluster struct {
	*testing.T
	seeds   []string
	running []*child.Process
	ledger  replica.Ledger
}

// newCluster starts a replica in each of the zones.
func newCluster(t *testing.T, zones ...string) *testCluster {
	t.Helper()
	c := &testCluster{T: t}
	for i, zone := range zones {
		config := replica.Config{Name: fmt.Sprint("replica-", i), Zone: zone, Seeds: c.seeds, LogLevel: replica.Quiet}
		p, address, err := replica.Start(t.Context(), config, child.Options{})
		setup.Must(c, err)
		t.Cleanup(p.Kill)
		c.running, c.seeds = append(c.running, p), append(c.seeds, address)
	}
	setup.Must(c, replica.Await(replica.Settled, c.running...))
	var err error
	c.ledger, err = replica.ChargeAll(keys, 60, c.running...)
	setup.Must(c, err)
	return c
}

// wantCounts waits for the running replicas, and compares the counts with the table of promises. No
// charge was in flight in the situation.
func (c *testCluster) wantCounts(s promise.Situation) {
	c.Helper()
	began := time.Now()
	setup.Must(c, replica.Await(replica.Settled, c.running...))
	c.Logf("%d replicas have settled after %v", len(c.running), time.Since(began).Round(time.Millisecond))
	later, err := replica.ReadLedger(c.running[0], keys)
	setup.Must(c, err)
	if n := c.ledger.Forgotten(later, s.Forgotten(promise.Facts{Uncopied: 0})); n > 0 {
		c.Errorf("%d of %d keys have forgotten charges", n, keys.Count)
	}
}

func TestZoneIsKilled(t *testing.T) {
	c := newCluster(t, "a", "a", "a", "b", "b", "b", "c", "c", "c")
	for _, p := range c.running[:3] {
		setup.Must(c, p.Command.Process.Kill())
	}
	c.running = c.running[3:]
	c.wantCounts(promise.Crash)
}

// On two cores the new replicas starve each other, and the old ones. The test needs both cores for
// itself: with much less CPU, partitions lose their owners, as docs/internals/bounds.md says.
func TestThirtyStartAtOnce(t *testing.T) {
	c := newCluster(t, "", "", "")
	var joiners []*child.Process
	for i := range 30 {
		p, err := child.Start(t.Context(), fmt.Sprint("joiner-", i))
		setup.Must(c, err)
		t.Cleanup(p.Kill)
		joiners = append(joiners, p)
	}
	_, err := child.CallAll[replica.Config, string](joiners, "Start", func(i int) replica.Config {
		return replica.Config{Name: joiners[i].Name, Seeds: c.seeds, LogLevel: replica.Quiet}
	})
	setup.Must(c, err)
	c.running = append(c.running, joiners...)
	c.wantCounts(promise.SilentOwner)
}
