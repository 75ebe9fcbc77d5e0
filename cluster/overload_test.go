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

// Simulated time has no run queue. So these tests delay the messages of a replica, and inject a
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
				n.lag.Record(time.Second)
				host.Pause()
				time.AfterFunc(2*time.Second, host.Resume)
				if d, err := call(n, key, charge.Receipt); d.Degraded || err != nil {
					t.Errorf("%s() = %+v, %v; want not degraded", name, d, err)
				}
				if m := n.Metrics(); m.SchedulingDelay == 0 || m.Forwarding.Sum == 0 || m.Unreachable > 0 {
					t.Errorf("Metrics() = %+v, want a SchedulingDelay, time in Forwarding, and nobody Unreachable", m)
				}
			})
		})
	}
}

// impatient is the context of a client that hangs up as soon as it has to wait.
type impatient struct {
	context.Context
	hangUp context.CancelFunc
}

func (c impatient) Done() <-chan struct{} {
	c.hangUp()
	return c.Context.Done()
}

func TestOnlyEnforcedRulesWaitAtTheGate(t *testing.T) {
	calls := map[string]func(context.Context, *Node, *bucket.Rule) error{
		"Take": func(ctx context.Context, n *Node, rule *bucket.Rule) error {
			_, err := n.Take(ctx, rule, "key", 5)
			return err
		},
		"TakeAll": func(ctx context.Context, n *Node, rule *bucket.Rule) error {
			off := bucket.MustRule("other", "10/hour; mode off")
			_, err := n.TakeAll(ctx, []bucket.Charge{{Rule: off, Key: "key", Tokens: 5}, {Rule: rule, Key: "key", Tokens: 5}})
			return err
		},
	}
	for _, tt := range []struct {
		mode, killSwitch string
		delay            time.Duration
		waits            bool
	}{
		{"enforce", "", time.Second, true},
		{"enforce", "", 50 * time.Millisecond, false},
		{"enforce", "mode off", time.Second, false},
		{"enforce", "mode shadow", time.Second, false},
		{"shadow", "", time.Second, false},
		{"off", "", time.Second, false},
	} {
		for name, call := range calls {
			t.Run(fmt.Sprint(name, tt), func(t *testing.T) {
				simulate(t, 1, func(t *testing.T, nodes []*Node) {
					n, rule := nodes[0], bucket.MustRule("api", "10/month calendar; mode "+tt.mode)
					if tt.killSwitch != "" {
						if _, err := n.Override(t.Context(), Override{AllRules: true, Change: tt.killSwitch, Until: time.Now().Add(time.Hour), By: "test"}); err != nil {
							t.Fatal(err)
						}
					}
					n.lag.Record(tt.delay)
					ctx, hangUp := context.WithCancel(t.Context())
					err := call(impatient{ctx, hangUp}, n, rule)
					if hasWaited := errors.Is(err, context.Canceled); hasWaited != tt.waits {
						t.Fatalf("%s() = %v, want context.Canceled: %t", name, err, tt.waits)
					}
					if tt.waits { // the abandoned request is refunded
						time.Sleep(time.Second)
						take(t, n, rule, "key", 10, true, 0)
						n.lag.Record(tt.delay)
						ctx, hangUp = context.WithCancel(t.Context())
						if err := call(impatient{ctx, hangUp}, n, rule); err != nil {
							t.Errorf("a denied %s() = %v, want no wait", name, err)
						}
					}
				})
			})
		}
	}
}

func TestDegradedDecisionCostsOtherRequestsNoRoundTrip(t *testing.T) {
	simulate(t, 2, func(t *testing.T, nodes []*Node) {
		n, key := nodes[0], ""
		rate, quota := bucket.MustRule("rate", "10/second"), bucket.MustRule("quota", "100/day")
		for i := 0; n.Locate(rate, key).Assigned == "replica-0" || n.Locate(quota, key).Assigned == "replica-0"; i++ {
			key = fmt.Sprint(i)
		}
		charges := []bucket.Charge{{Rule: rate, Key: key, Tokens: 1}, {Rule: quota, Key: key, Tokens: 1}}
		takeAll := func(wantDegraded bool) time.Duration {
			began := time.Now()
			if d, err := n.TakeAll(t.Context(), charges); err != nil || d[0].Degraded != wantDegraded {
				t.Fatalf("TakeAll() = %+v, %v; want degraded: %t", d, err, wantDegraded)
			}
			return time.Since(began)
		}
		usual := takeAll(false)
		owner := nodes[1].config.Network.(*simnet.Host)
		owner.Pause()
		takeAll(true)
		owner.Resume()
		time.Sleep(time.Second)
		if took := takeAll(false); took >= 2*usual {
			t.Errorf("TakeAll takes %v, and took %v before", took, usual)
		}
	})
}
