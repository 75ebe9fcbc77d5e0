package cluster_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// The tests of this file check one rule: the failure policy decides only if the owner and the
// standby are unreachable, or have been silent for RequestTimeout. Nothing that a client sends can
// cause it. No response waits longer than that for another replica, unless its own process was
// paused.

// operations are the ways to ask for a decision.
var operations = map[string]func(context.Context, *sim.Replica, *bucket.Rule, string) (bucket.Decision, error){
	"Take": func(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) (bucket.Decision, error) {
		return r.Take(ctx, rule, key, 1)
	},
	"TakeAtMost": func(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) (bucket.Decision, error) {
		return r.TakeAtMost(ctx, rule, key, 5)
	},
	"Peek": func(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) (bucket.Decision, error) {
		return r.Peek(ctx, rule, key, 2)
	},
	"Wait": func(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) (bucket.Decision, error) {
		return r.Wait(ctx, rule, key, 1)
	},
	"TakeAll": func(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) (bucket.Decision, error) {
		all, err := r.TakeAll(ctx, []bucket.Charge{{Rule: rule, Key: key, Tokens: 3}})
		return all[0], err
	},
}

// A blocked key gets a denial or the context's error with every deadline, even if a link is cut or
// the partition is moving.
func TestNoDeadlineGetsPastABlock(t *testing.T) {
	sim.Long(t)
	for name, happen := range map[string]func(*sim.Cluster){
		"calm":     func(*sim.Cluster) {},
		"cut link": func(s *sim.Cluster) { s.Net.Cut(s.Replicas[0].Host, s.Replicas[1].Host) },
		"slow":     func(s *sim.Cluster) { s.Net.SetLatency(8 * time.Millisecond) },
		"join":     func(s *sim.Cluster) { s.Start(2) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				requester, owner := s.Replicas[0], s.Replicas[1]
				rule := bucket.MustRule("api", "90/day; policy allow")
				var keys []string
				for i := range 16 {
					keys = append(keys, owner.KeyOf(rule, i))
					setup.Must(s, owner.Block(s.Context(), rule, keys[i], time.Hour))
				}
				happen(s)
				errorsSeen := 0
				for i := range 120 {
					deadline := 50 * time.Microsecond << (i % 11) // up to 51 ms
					for operation, ask := range operations {
						ctx, cancel := context.WithTimeout(s.Context(), deadline)
						began := time.Now()
						d, err := ask(ctx, requester, rule, keys[i%len(keys)])
						cancel()
						isLate := time.Since(began) > deadline && operation != "TakeAll" // which finishes what it has begun
						if d.Allowed || d.Degraded || err != nil && !errors.Is(err, context.DeadlineExceeded) || isLate {
							s.Fatalf("%s with %v to go, after %v: %+v, %v", operation, deadline, time.Since(began), d, err)
						}
						if err != nil && operation != "Wait" {
							errorsSeen++
						}
					}
				}
				if errorsSeen == 0 {
					t.Error("every deadline was long enough, which tests nothing")
				}
			})
		})
	}
}

// A deadline that is just long enough for one round trip gets the owner's decision.
func TestShortDeadlineGetsTheOwnersDecision(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "10/day")
		ctx, cancel := context.WithTimeout(s.Context(), sim.RoundTrip+time.Microsecond)
		defer cancel()
		if d, err := s.Replicas[0].Take(ctx, rule, s.Replicas[1].KeyOf(rule, 0), 1); err != nil || d.Remaining != 9 || d.Degraded {
			t.Errorf("Take() = %+v, %v; want the owner's decision with 9 remaining", d, err)
		}
	})
}

// Once the owner and the standby are known to be silent, the policy decides for hurried callers,
// too. Those callers alone are enough to find out.
func TestShortDeadlinesDuringAnOutage(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		requester, rule := s.Replicas[0], bucket.MustRule("api", "10/day")
		key := s.Replicas[1].KeyOf(rule, 0)
		s.Crash(s.Replicas[1])
		for began := time.Now(); time.Since(began) < 300*time.Millisecond; time.Sleep(time.Millisecond) {
			ctx, cancel := context.WithTimeout(s.Context(), time.Millisecond)
			d, err := requester.Take(ctx, rule, key, 1)
			cancel()
			if err != nil {
				continue
			}
			if took := time.Since(began); took < sim.RequestTimeout || !d.Degraded {
				t.Errorf("decision after %v = %+v, want degraded after at least %v", took, d, sim.RequestTimeout)
			}
			return
		}
		t.Error("hurried callers get only errors")
	})
}

// pausing is a context whose caller is paused when it begins to wait.
type pausing struct {
	context.Context
	pause func()
}

func (p pausing) Done() <-chan struct{} {
	p.pause()
	return p.Context.Done()
}

// The requester's process is throttled while it asks. The others are healthy, so the policy must not
// decide.
func TestRequesterStandsStill(t *testing.T) {
	sim.Long(t)
	for _, pause := range []time.Duration{45 * time.Millisecond, 70 * time.Millisecond} {
		t.Run(pause.String(), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				requester, rule := s.Replicas[0], bucket.MustRule("api", "10/day; policy deny")
				for i := range 6 {
					key := s.Replicas[1].KeyOf(rule, i)
					for _, r := range s.Others(requester) {
						s.Net.Hush(requester.Host, r.Host)
					}
					ctx := pausing{s.Context(), sync.OnceFunc(func() {
						time.Sleep(pause)
						time.AfterFunc(5*time.Millisecond, s.Net.HealAll)
					})}
					if d, err := requester.Take(ctx, rule, key, 1); err != nil || !d.Allowed {
						t.Errorf("Take() = %+v, %v; want allowed", d, err)
					}
					time.Sleep(time.Second)
					if left := requester.Left(rule, key); left != 9 {
						t.Errorf("%d tokens are left, want 9", left)
					}
				}
			})
		})
	}
}

// Settle and Refund return within RequestTimeout, whatever has happened to the owner.
func TestSettlementsDontHoldTheResponse(t *testing.T) {
	sim.Long(t)
	for name, happen := range map[string]func(*sim.Cluster){
		"owner killed":      func(s *sim.Cluster) { s.Kill(s.Replicas[1]) },
		"owner crashed":     func(s *sim.Cluster) { s.Crash(s.Replicas[1]) },
		"requester cut off": func(s *sim.Cluster) { s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:])) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				requester, rule := s.Replicas[0], bucket.MustRule("login", "100/day; policy allow")
				key := s.Replicas[1].KeyOf(rule, 0)
				before := requester.MustTake(rule, key, 5).Receipt
				happen(s)
				during := requester.MustTake(rule, key, 5).Receipt
				for _, receipt := range []bucket.Receipt{before, during} {
					for _, cost := range []int64{0, 5, 9} {
						began := time.Now()
						_, err := requester.Settle(s.Context(), receipt, cost)
						if took := time.Since(began); took > sim.RequestTimeout || err != nil {
							t.Errorf("%d tokens for %+v: %v after %v", cost, receipt, err, took)
						}
					}
				}
				began := time.Now()
				if _, err := requester.Adjust(s.Context(), rule, key, 9); time.Since(began) > sim.RequestTimeout || err != nil {
					t.Errorf("Adjust() = %v after %v, want nil within %v", err, time.Since(began), sim.RequestTimeout)
				}
			})
		})
	}
}

// A refund that has missed the owner arrives later, and Close waits for it.
func TestRefundOutlastsASilence(t *testing.T) {
	for _, outage := range []time.Duration{700 * time.Millisecond, 2500 * time.Millisecond} {
		t.Run(outage.String(), func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				requester, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("login", "10/day fixed")
				key := owner.KeyOf(rule, 0)
				owner.MustTake(rule, key, 1)
				time.Sleep(time.Second)
				first, second := requester.MustTake(rule, key, 4), requester.MustTake(rule, key, 2)
				s.Net.Hush(requester.Host, owner.Host)
				requester.MustRefund(first.Receipt)
				time.Sleep(outage - sim.RequestTimeout)
				requester.MustRefund(second.Receipt)
				s.Net.HealAll()
				s.Leave(requester)
				if left, ignored := owner.Left(rule, key), requester.Metrics().IgnoredRefunds; left != 9 || ignored != 0 {
					t.Errorf("%d tokens are left, want 9; %d count as ignored", left, ignored)
				}
			})
		})
	}
}

// A degraded charge ends at its true cost, whether the owner learns first of the request, of the
// charge or of the cost.
func TestDegradedChargeIsSettled(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule, requester, owner := bucket.MustRule("api", "10/month calendar"), s.Replicas[0], s.Replicas[1]
		for n := range 24 {
			key, cost, wait := owner.KeyOf(rule, n), []int64{0, 2, 5, 8}[n%4], []time.Duration{0, 5 * time.Second}[n/4%2]
			for _, r := range s.Others(owner) {
				s.Net.Hush(owner.Host, r.Host)
			}
			d := requester.MustTake(rule, key, 5)
			s.Net.HealAll()
			time.Sleep(wait)
			if _, err := requester.Settle(s.Context(), d.Receipt, cost); err != nil || !d.Degraded {
				t.Errorf("Take() = %+v, Settle() = %v; want a degraded decision and no error", d, err)
			}
			time.Sleep(2 * time.Second)
			if left := owner.Left(rule, key); left != 10-cost {
				t.Errorf("%d tokens are left after the cost %d, which came after %v", left, cost, wait)
			}
		}
	})
}

// A new owner doesn't get the ids of old requests.
func TestOldDegradedChargeIsSettledAfterAMove(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, requester, owner := bucket.MustRule("api", "10/month calendar"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		for n := 1; requester.Locate(rule, key).Standby == requester.Status().Name; n++ { // a standby would remember the id
			key = owner.KeyOf(rule, n)
		}
		owner.Host.Pause()
		d := requester.MustTake(rule, key, 5)
		owner.Host.Resume()
		time.Sleep(65 * time.Second)
		for _, r := range s.Others(requester) {
			s.Leave(r)
		}
		_, err := requester.Settle(s.Context(), d.Receipt, 2)
		time.Sleep(2 * time.Second)
		if left := requester.Left(rule, key); left != 8 || !d.Degraded || err != nil {
			t.Errorf("%d tokens are left after %+v, %v", left, d, err)
		}
	})
}

// Requests between a crash and the takeover end at their true costs.
func TestRefundsBeforeATakeover(t *testing.T) {
	sim.Long(t)
	for name, end := range map[string]func(*sim.Cluster, *sim.Replica){"kill": (*sim.Cluster).Kill, "power loss": (*sim.Cluster).Crash} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule, requester, owner := bucket.MustRule("api", "10/month calendar"), s.Replicas[0], s.Replicas[1]
				var keys []string
				for n := range 6 { // the requester is the standby of some
					keys = append(keys, owner.KeyOf(rule, n))
				}
				end(s, owner)
				for _, key := range keys {
					if _, err := requester.Settle(s.Context(), requester.MustTake(rule, key, 5).Receipt, 2); err != nil {
						t.Error(err)
					}
				}
				time.Sleep(10 * time.Second)
				for _, key := range keys {
					if left := requester.Left(rule, key); left != 8 {
						t.Errorf("%s has %d tokens left", key, left)
					}
				}
			})
		})
	}
}

// The rate is used up, and the owner of the quota is paused just when a replica first learns of
// that.
func TestRefusalCostsNothingWhileAnOwnerIsPaused(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rate, quota := bucket.MustRule("rate", "0/hour"), bucket.MustRule("quota", "9000/month calendar")
		requester, owner := s.Replicas[0], s.Replicas[1]
		var requests sync.WaitGroup
		owner.Host.Pause()
		for n := range 20 {
			key := owner.KeyOf(quota, n)
			requests.Go(func() {
				_, _ = requester.TakeAll(s.Context(), []bucket.Charge{{Rule: rate, Key: key, Tokens: 1}, {Rule: quota, Key: key, Tokens: 4000}})
			})
		}
		time.Sleep(4 * sim.RequestTimeout / 5)
		owner.Host.Resume()
		requests.Wait()
		time.Sleep(2 * time.Second)
		for n := range 20 {
			if left := owner.Left(quota, owner.KeyOf(quota, n)); left != 9000 {
				t.Errorf("key %d has %d tokens left", n, left)
			}
		}
	})
}

// The link between requester and owner is cut, and the standby passes the requests on. If the requester is
// the standby, another replica does.
func TestStandbyPassesRequestsOn(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "10/day")
		requester, owner := s.Replicas[0], s.Replicas[1]
		s.Net.Cut(requester.Host, owner.Host)
		for i := range 12 {
			key := owner.KeyOf(rule, i)
			requester.MustTake(rule, key, 4)
			owner.MustTake(rule, key, 3)
			if d := requester.MustTake(rule, key, 1); !d.Allowed || d.Degraded || d.Remaining != 2 {
				t.Errorf("Take(%q) = %+v, want allowed by the owner with 2 remaining", key, d)
			}
		}
	})
}
