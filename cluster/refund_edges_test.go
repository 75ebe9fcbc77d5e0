package cluster_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// edgeWindow is the period of the windows that the test under the real clock charges.
const edgeWindow = 150 * time.Millisecond

// Under the real clock a request and its answer take time, and a window can end meanwhile. The
// smaller limit of the day is the one that the answers describe.
func TestRefundsAtTheEdgesOfRealWindows(t *testing.T) {
	size.Long(t)
	t.Parallel()
	first := startReplica(t)
	nodes := []*cluster.Node{first, startReplica(t, first.Status().Address)}
	for _, window := range []string{"fixed aligned", "fixed"} {
		rule := bucket.MustRule("api", fmt.Sprintf("5000/%v %s; 4000/day fixed", edgeWindow, window))
		var keys, judged atomic.Int64
		var callers sync.WaitGroup
		for caller := range 8 {
			callers.Go(func() {
				for end := time.Now().Add(time.Minute); judged.Load() < 400 && time.Now().Before(end); time.Sleep(3 * time.Millisecond) {
					if settlesWithinAWindow(t, nodes[caller%2], rule, fmt.Sprint(window, keys.Add(1))) {
						judged.Add(1)
					}
				}
			})
		}
		callers.Wait()
		if judged.Load() == 0 {
			t.Errorf("%s: no charge was settled within its window", rule)
		}
	}
}

// settlesWithinAWindow reserves 1,000 tokens of a new key, settles them at 10, and checks the usage.
// It returns false if it can't judge, because the calls were slow or may have met two windows.
func settlesWithinAWindow(t *testing.T, n *cluster.Node, rule *bucket.Rule, key string) bool {
	began := time.Now()
	taken, err := n.Take(t.Context(), rule, key, 1000)
	if err != nil {
		t.Error(err)
	}
	settled, err := n.Settle(t.Context(), taken.Receipt, 10)
	if err != nil {
		t.Error(err)
	}
	usage, err := n.Usage(t.Context(), rule, key)
	ended := time.Now()
	if err != nil || taken.Degraded || settled.Degraded {
		return false
	}
	isOneWindow := began.UnixNano()/int64(edgeWindow) == ended.UnixNano()/int64(edgeWindow)
	if !isOneWindow || ended.Sub(began) > edgeWindow/3 {
		return false
	}
	for _, l := range usage.Limits {
		if l.Used != 10 {
			t.Errorf("%s: %d tokens of %v are used after Settle(10), want 10", rule, l.Used, l.Limit)
		}
	}
	return true
}
