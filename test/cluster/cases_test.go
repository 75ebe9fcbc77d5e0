package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// A caller sends bursts of requests below the limit. Another replica owns the key.
func TestCallerBelowTheLimitIsNeverDenied(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		limit string
		burst int
		pause time.Duration
	}{
		{"100/second", 60, 800 * time.Millisecond},
		{"100/second burst 200", 100, 1200 * time.Millisecond},
		{"1000/second", 700, time.Second},
	} {
		t.Run(tt.limit, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule := bucket.MustRule("api", tt.limit)
				key, denied := s.Replicas[1].KeyOf(rule, 0), 0
				for range 5 {
					for range tt.burst {
						if !s.Replicas[0].MustTake(rule, key, 1).Allowed {
							denied++
						}
					}
					time.Sleep(tt.pause)
				}
				if denied > 0 {
					t.Errorf("%d of %d requests were denied", denied, 5*tt.burst)
				}
			})
		})
	}
}

// A replica repeats the owner's denials for a short time. A refund or a reset ends the denials: at
// once at the replica that was asked, and within 0.5 s at all others.
func TestRefundsEndDenials(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "1/hour")
		owner, asker, other := s.Replicas[0], s.Replicas[1], s.Replicas[2]
		key := owner.KeyOf(rule, 0)
		for _, refill := range []func(receipt bucket.Receipt){
			func(receipt bucket.Receipt) { asker.MustRefund(rule, key, receipt) },
			func(bucket.Receipt) { asker.MustReset(rule, key) },
		} {
			for _, next := range []*sim.Replica{asker, other} {
				first := asker.MustTake(rule, key, 1)
				if !first.Allowed || asker.MustTake(rule, key, 1).Allowed || other.MustTake(rule, key, 1).Allowed {
					t.Errorf("1 of 3 requests must pass: %+v", first)
				}
				refill(first.Receipt)
				if next == other {
					time.Sleep(sim.DenialTime)
				}
				if d := next.MustTake(rule, key, 1); !d.Allowed {
					t.Errorf("%s: %+v", next.Name(), d)
				}
				owner.MustReset(rule, key)
				time.Sleep(sim.DenialTime)
			}
		}
	})
}

// Successful requests are refunded after some time. Then all requests fail. At most burst + rate·t
// failures may pass, however many refunds are under way.
func TestRefundsOfLongRequests(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"10/second", "10/second leaky", "10/second fixed", "10/second sliding", "10/second log", "10/second; 1000000/day"} {
		for _, lasts := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 900 * time.Millisecond} {
			t.Run(fmt.Sprint(text, " ", lasts), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					r, rule := s.StartAlone(), bucket.MustRule("login", text)
					var failures []time.Duration
					for now := time.Duration(0); now < 7*time.Second; now += time.Millisecond {
						if d := r.MustTake(rule, "alice", 1); d.Allowed && now < 5*time.Second {
							time.AfterFunc(lasts, func() { r.MustRefund(rule, "alice", d.Receipt) })
						} else if d.Allowed {
							failures = append(failures, now)
						}
						time.Sleep(time.Millisecond)
					}
					for i, from := range failures {
						for j, to := range failures[i:] {
							if most := 10 + int(10*(to-from)/time.Second); j+1 > most {
								t.Fatalf("%d failures from %v to %v, at most %d may pass", j+1, from, to, most)
							}
						}
					}
					if len(failures) < 19 {
						t.Errorf("%d failures pass in 2 s, want about 20 or more", len(failures))
					}
				})
			})
		}
	}
}

// A request charges an estimate, and settles the true cost later. Then the key has as many tokens as
// another key that was charged the true cost at once.
func TestSettle(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"1000/minute", "1000/minute leaky", "1000/minute fixed", "1000/minute sliding", "1000/minute; 5000/hour", "1000/minute log"} {
		t.Run(text, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				asker, rule := s.Replicas[0], bucket.MustRule("llm", text)
				hasLog := rule.Limits()[0].Algorithm == bucket.SlidingLog
				for i, cost := range []int64{0, 300, 500, 700, 1800} {
					estimated, exact := s.Replicas[1].KeyOf(rule, 2*i), s.Replicas[1].KeyOf(rule, 2*i+1)
					d := asker.MustTake(rule, estimated, 500)
					if _, err := asker.Settle(s.Context(), rule, exact, bucket.Receipt{}, cost); hasLog && cost > 0 {
						if !errors.Is(err, cluster.ErrNoDebt) {
							t.Errorf("%d tokens: %v", cost, err)
						}
						continue
					}
					time.Sleep(10 * time.Second)
					after, err := asker.Settle(s.Context(), rule, estimated, d.Receipt, cost)
					if want := asker.Left(rule, exact); err != nil || after.Remaining != want || asker.Left(rule, estimated) != want {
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
					if _, err := r.Settle(s.Context(), rule, "alice", d.Receipt, 800); err != nil {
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

// Requests that pass free of charge get all they ask for, and leave no debt for the time when the rule is
// enforced.
func TestFreeRequestsLeaveNoDebt(t *testing.T) {
	for _, mode := range []bucket.Mode{bucket.Shadow, bucket.Off} {
		simulateMode := func(s *sim.Cluster) {
			r, rule := s.StartAlone(), bucket.MustRule("api", "10/second", bucket.WithMode(mode))
			for i := range 100 {
				waited, err := r.Wait(s.Context(), rule, "alice", 1)
				some, err2 := r.TakeAtMost(s.Context(), rule, "alice", 5)
				_, err3 := r.Settle(s.Context(), rule, "alice", some.Receipt, 5)
				_, err4 := r.Settle(s.Context(), rule, "alice", waited.Receipt, 1)
				if err := errors.Join(err, err2, err3, err4); err != nil || i > 2 && some.Receipt.Tokens() != 5 {
					s.Fatalf("%v: %+v, %v", mode, some, err)
				}
				if i > 10 {
					r.MustRefund(rule, "alice", some.Receipt)
				}
			}
			if left := r.Left(rule, "alice"); mode == bucket.Shadow && left > 0 {
				s.Errorf("%v: %d tokens are left, want 0", mode, left)
			}
			_ = rule.SetMode(bucket.Enforce)
			if d := r.MustTake(rule, "alice", 1); d.RetryAfter > time.Second {
				s.Errorf("%v: a debt remains: %+v", mode, d)
			}
		}
		t.Run(mode.String(), func(t *testing.T) { sim.Run(t, simulateMode) })
	}
}

// While a rule is off, requests cost nothing. So a negative cost gives nothing back, and only a Receipt does.
func TestNegativeCostWhileOff(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "10/hour")
		d := r.MustTake(rule, "alice", 5)
		for _, x := range []struct {
			receipt bucket.Receipt
			cost    int64
			left    int64
		}{{bucket.Receipt{}, -3, 5}, {bucket.Receipt{}, 3, 5}, {d.Receipt, 1, 9}} {
			_ = rule.SetMode(bucket.Off)
			if _, err := r.Settle(s.Context(), rule, "alice", x.receipt, x.cost); err != nil {
				t.Error(err)
			}
			_ = rule.SetMode(bucket.Enforce)
			if left := r.Left(rule, "alice"); left != x.left {
				t.Errorf("%d tokens are left after the cost %d, want %d", left, x.cost, x.left)
			}
		}
	})
}

// The link between asker and owner is cut, and the standby passes the requests on. If the asker is
// the standby, another replica does.
func TestStandbyPassesRequestsOn(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "10/day")
		asker, owner := s.Replicas[0], s.Replicas[1]
		s.Net.Cut(asker.Host, owner.Host)
		for i := range 12 {
			key := owner.KeyOf(rule, i)
			asker.MustTake(rule, key, 4)
			owner.MustTake(rule, key, 3)
			if d := asker.MustTake(rule, key, 1); !d.Allowed || d.Degraded || d.Remaining != 2 {
				t.Errorf("%s: %+v", key, d)
			}
		}
	})
}

// A service charges only failed logins. The first charge and refund happen at the replica's time 0.
func TestRefundInTheFirstNanosecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, err := cluster.Start(t.Context(), cluster.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close(t.Context())
		failures := httpmw.New(node, httpmw.ClientIP()).Limit("login", "2/minute", httpmw.OnlyStatus(http.StatusUnauthorized))
		login := failures.Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
		for range 3 {
			w := httptest.NewRecorder()
			login.ServeHTTP(w, httptest.NewRequest("POST", "/login", nil))
			if w.Code != http.StatusOK {
				t.Errorf("a successful login got %d", w.Code)
			}
		}
	})
}

// The number of rules has no bound, for example with a rule for each tenant.
func TestManyRules(t *testing.T) {
	sim.Long(t)
	node, err := cluster.Start(t.Context(), cluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close(t.Context())
	for i := range 70_000 {
		rule := bucket.MustRule(fmt.Sprint("tenant ", i), fmt.Sprint(i+1, "/day"))
		if d, err := node.Take(t.Context(), rule, "alice", 1); err != nil || !d.Allowed || d.Degraded || d.Remaining != int64(i) {
			t.Fatalf("rule %d: %+v, %v", i+1, d, err)
		}
	}
}

// A charge by Settle without a Receipt is new, and can be refunded.
func TestRefundOfALateCharge(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		r, rule := s.Replicas[0], bucket.MustRule("rule", "10/second fixed")
		key := s.Replicas[1].KeyOf(rule, 0)
		time.Sleep(2 * time.Second)
		d, err := r.Settle(s.Context(), rule, key, bucket.Receipt{}, 6)
		if err == nil {
			d, err = r.Settle(s.Context(), rule, key, d.Receipt, 1)
		}
		if err != nil || d.Remaining != 9 {
			t.Errorf("%d tokens are left, %v", d.Remaining, err)
		}
	})
}

// A refund is repeated until the next window has begun. The charge belongs to the window before.
func TestChargeAgesWhileTheRefundWaits(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, asker, owner := bucket.MustRule("api", "10/second fixed"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		owner.MustTake(rule, key, 1)
		time.Sleep(900 * time.Millisecond)
		d := asker.MustTake(rule, key, 5)
		s.Net.Hush(asker.Host, owner.Host)
		time.AfterFunc(150*time.Millisecond, func() { owner.MustTake(rule, key, 10) })
		time.AfterFunc(300*time.Millisecond, s.Net.HealAll)
		if err := asker.Refund(s.Context(), rule, key, d.Receipt); !errors.Is(err, cluster.ErrNoOwner) {
			t.Errorf("the refund didn't wait: %v", err)
		}
		time.Sleep(500 * time.Millisecond)
		if left, ignored := owner.Left(rule, key), asker.Metrics().IgnoredRefunds; left != 0 || ignored != 0 {
			t.Errorf("%d tokens are left, want 0; %d tokens were ignored", left, ignored)
		}
	})
}

func TestNoReceiptsAfterADeniedTakeAll(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "10/day")
		time.Sleep(time.Second)
		all, err := r.TakeAll(s.Context(), []bucket.Charge{{Rule: rule, Key: "a", Tokens: 1}, {Rule: rule, Key: "b", Tokens: 11}})
		if err != nil || all[0].Receipt != (bucket.Receipt{}) || all[0].Remaining != 10 {
			t.Errorf("%+v, %v", all[0], err)
		}
	})
}
