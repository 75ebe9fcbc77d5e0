package cluster_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

func TestSettleUsesTheRightWindowAndRule(t *testing.T) {
	alone(t, func(s *sim.Cluster, n *cluster.Node) {
		ctx, rule := s.Context(), bucket.MustRule("api", "100/minute fixed")
		d, _ := n.Take(ctx, rule, "old", 10)
		time.Sleep(time.Minute)
		_, _ = n.Take(ctx, rule, "old", 50)
		d, _ = n.Settle(ctx, d.Receipt, 12)
		if d, err := n.Settle(ctx, d.Receipt, 0); err != nil || d.Remaining > 50 {
			s.Errorf("a raised charge of the last window has freed tokens of this one: %+v, %v", d, err)
		}

		_ = operator.Change(n, rule, "1000/minute fixed")
		if d, err := n.Adjust(ctx, rule, "new", 5); err != nil || d.Remaining != 995 {
			s.Errorf("after an override: %+v, %v", d, err)
		}
	})
}

func TestTakeAllRefundsAfterAnError(t *testing.T) {
	alone(t, func(s *sim.Cluster, n *cluster.Node) {
		rule := bucket.MustRule("api", "10/day")
		_, err := n.TakeAll(s.Context(), []bucket.Charge{{Rule: rule, Key: "a", Tokens: 3}, {Rule: rule, Key: "b", Tokens: -1}})
		if d, _ := n.Peek(s.Context(), rule, "a", 0); !errors.Is(err, bucket.ErrBadCost) || d.Remaining != 10 {
			s.Errorf("%v, and %d tokens are left", err, d.Remaining)
		}
	})
}

// A request charges an estimate, and settles the true cost later. Then the key has as many tokens
// as another key that was charged the true cost at once.
func TestSettle(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"1000/minute", "1000/minute leaky", "1000/minute fixed", "1000/minute sliding", "1000/minute; 5000/hour", "1000/minute log"} {
		t.Run(text, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				requester, rule := s.Replicas[0], bucket.MustRule("llm", text)
				hasLog := rule.Limits()[0].Algorithm == bucket.SlidingLog
				for i, cost := range []int64{0, 300, 500, 700, 1800} {
					estimated, exact := s.Replicas[1].KeyOf(rule, 2*i), s.Replicas[1].KeyOf(rule, 2*i+1)
					d := requester.MustTake(rule, estimated, 500)
					if _, err := requester.Adjust(s.Context(), rule, exact, cost); hasLog && cost > 0 {
						if !errors.Is(err, bucket.ErrNoDebt) {
							t.Errorf("Adjust(%d tokens) = %v, want ErrNoDebt", cost, err)
						}
						continue
					}
					time.Sleep(10 * time.Second)
					after, err := requester.Settle(s.Context(), d.Receipt, cost)
					if want := requester.Left(rule, exact); err != nil || after.Remaining != want || requester.Left(rule, estimated) != want {
						t.Errorf("%d tokens: %+v, %v; want %d tokens left", cost, after, err, want)
					}
				}
			})
		})
	}
}

// Requests cost 800 tokens, but the service knows that only 20 s later, and charges 100 at first.
func TestCostsKnownLater(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("llm", "1000/hour")
		var used, running atomic.Int64
		most := int64(0)
		for range 10 * 3600 {
			if d := r.MustTake(rule, "alice", 100); d.Allowed {
				most = max(most, running.Add(1))
				time.AfterFunc(20*time.Second, func() {
					running.Add(-1)
					used.Add(800)
					if _, err := r.Settle(s.Context(), d.Receipt, 800); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		if n := used.Load(); n < 10_000 || n > 10_000+1000+800*most {
			t.Errorf("%d tokens in 10 hours, with %d requests at once", n, most)
		}
	})
}

// Requests that pass free of charge get all they ask for, and leave no debt for the time when the
// rule is enforced.
func TestFreeRequestsLeaveNoDebt(t *testing.T) {
	for _, mode := range []bucket.Mode{bucket.Shadow, bucket.Off} {
		simulateMode := func(s *sim.Cluster) {
			r, rule := s.StartAlone(), bucket.MustRule("api", "10/second", bucket.WithMode(mode))
			for i := range 100 {
				waited, err := r.Wait(s.Context(), rule, "alice", 1)
				some, err2 := r.TakeAtMost(s.Context(), rule, "alice", 5)
				_, err3 := r.Settle(s.Context(), some.Receipt, 5)
				_, err4 := r.Settle(s.Context(), waited.Receipt, 1)
				if err := errors.Join(err, err2, err3, err4); err != nil || i > 2 && some.Receipt.Tokens() != 5 {
					s.Fatalf("%v: TakeAtMost(5) = %+v, errors of all calls = %v; want no error, and a receipt for 5 tokens once the bucket is empty", mode, some, err)
				}
				if i > 10 {
					r.MustRefund(some.Receipt)
				}
			}
			if left := r.Left(rule, "alice"); mode == bucket.Shadow && left > 0 {
				s.Errorf("%v: %d tokens are left, want 0", mode, left)
			}
			_ = operator.Change(r.Node, rule, "mode enforce")
			if d := r.MustTake(rule, "alice", 1); d.RetryAfter > time.Second {
				s.Errorf("%v: a debt remains: %+v", mode, d)
			}
		}
		t.Run(mode.String(), func(t *testing.T) { sim.Run(t, simulateMode) })
	}
}

// While a rule is off, requests cost nothing. So a negative cost gives nothing back, and only a
// Receipt does.
func TestNegativeCostWhileOff(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "10/hour")
		d := r.MustTake(rule, "alice", 5)
		_ = operator.Change(r.Node, rule, "mode off")
		_, less := r.Adjust(s.Context(), rule, "alice", -3)
		_, more := r.Adjust(s.Context(), rule, "alice", 2)
		_, settled := r.Settle(s.Context(), d.Receipt, 1)
		_ = operator.Change(r.Node, rule, "mode enforce")
		if left, err := r.Left(rule, "alice"), errors.Join(less, more, settled); left != 9 || err != nil {
			t.Errorf("%d tokens are left, want 9: %v", left, err)
		}
	})
}
