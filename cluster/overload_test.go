package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/simnet"
)

// Simulated time has no run queue. So these tests delay the messages of a replica, and tell it of a
// scheduling delay. test/bench/overload starves real processes.

func TestStarvedReplicaWaitsForTheOwner(t *testing.T) {
	ctx := context.Background()
	quota, jobs := bucket.MustRule("api", "10/month calendar"), bucket.MustRule("api", "1 concurrent")
	for name, call := range map[string]func(n *Node, key string, charge bucket.Receipt) (bucket.Decision, error){
		"Take": func(n *Node, key string, _ bucket.Receipt) (bucket.Decision, error) {
			return n.Take(ctx, quota, key, 1)
		},
		"Settle": func(n *Node, _ string, r bucket.Receipt) (bucket.Decision, error) { return n.Settle(ctx, r, 1) },
		"Reset": func(n *Node, key string, _ bucket.Receipt) (bucket.Decision, error) {
			return bucket.Decision{}, n.Reset(ctx, quota, key)
		},
		"Acquire": func(n *Node, key string, _ bucket.Receipt) (bucket.Decision, error) {
			_, d, err := n.Acquire(ctx, jobs, key)
			return d, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, func(t *testing.T, nodes []*Node) {
				n, key := nodes[0], ""
				for i := 0; n.Locate(quota, key).Assigned == "replica-0"; i++ {
					key = fmt.Sprint(i)
				}
				charge := take(t, n, quota, key, 5, true, 5)
				host := n.config.Network.(*simnet.Host)
				n.lag.Note(time.Second)
				host.Pause()
				time.AfterFunc(2*time.Second, host.Resume)
				if d, err := call(n, key, charge.Receipt); d.Degraded || err != nil {
					t.Errorf("%+v, %v", d, err)
				}
				if m := n.Metrics(); m.SchedulingDelay == 0 || m.Unreachable > 0 {
					t.Errorf("a delay of %v, and %d unreachable", m.SchedulingDelay, m.Unreachable)
				}
			})
		})
	}
}

func TestRequestAbandonedAtTheGateIsRefunded(t *testing.T) {
	simulate(t, 1, func(t *testing.T, nodes []*Node) {
		n, rule := nodes[0], bucket.MustRule("api", "10/month calendar")
		n.lag.Note(time.Second)
		d := take(t, n, rule, "key", 5, true, 5)
		ctx, hangUp := context.WithCancel(t.Context())
		hangUp()
		if err := n.pace(ctx, d); !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v", err)
		}
		time.Sleep(time.Second)
		take(t, n, rule, "key", 10, true, 0)
	})
}
