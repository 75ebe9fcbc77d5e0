package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// heldLeases has one lease for each of many keys under "1 concurrent".
type heldLeases struct {
	*sim.Cluster
	rule  *bucket.Rule
	byKey map[string]cluster.Lease
}

func holdLeases(s *sim.Cluster, keys int, ttl time.Duration) heldLeases {
	s.Helper()
	h := heldLeases{s, bucket.MustRule("exports", "1 concurrent"), map[string]cluster.Lease{}}
	for i := range keys {
		key := fmt.Sprint("customer ", i)
		lease, d, err := s.Any().AcquireLease(s.Context(), h.rule, key, ttl)
		if err != nil || !d.Allowed {
			s.Fatalf("AcquireLease(%s) = %+v, %v; want a lease", key, d, err)
		}
		h.byKey[key] = lease
	}
	return h
}

// expectTaken checks for how many keys a replica gets no slot.
func (h heldLeases) expectTaken(r *sim.Replica, want int, when string) {
	h.Helper()
	taken := 0
	for key := range h.byKey {
		release, d, err := r.Acquire(h.Context(), h.rule, key)
		release()
		if err != nil || d.Degraded {
			h.Fatalf("%s: Acquire(%s) = %+v, %v; want a decision of the owner", when, key, d, err)
		}
		if !d.Allowed {
			taken++
		}
	}
	if taken != want {
		h.Errorf("%s: %d of %d slots are taken at %s, want %d", when, taken, len(h.byKey), r.Name(), want)
	}
}

func (h heldLeases) renew(r *sim.Replica) {
	h.Helper()
	for key, lease := range h.byKey {
		if err := r.RenewLease(h.Context(), h.rule, key, lease); err != nil {
			h.Fatalf("RenewLease(%s) = %v", key, err)
		}
	}
}

func (h heldLeases) release(r *sim.Replica) {
	h.Helper()
	for key, lease := range h.byKey {
		if err := r.ReleaseLease(h.Context(), h.rule, key, lease); err != nil {
			h.Fatalf("ReleaseLease(%s) = %v", key, err)
		}
	}
}

// Without a single renewal, leases outlive every replica that has known them.
func TestLeasesOutliveDeploysAndCrashes(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		h := holdLeases(s, 60, time.Hour)
		s.Deploy()
		s.Settle()
		h.expectTaken(s.Any(), 60, "after a deploy")
		for i, end := range []func(*sim.Replica){s.Kill, s.Crash, s.Kill} {
			time.Sleep(2 * sim.CopyDelay)
			end(s.Replicas[0])
			s.Settle()
			h.expectTaken(s.Any(), 60, fmt.Sprint("after crash ", i+1))
			s.Join()
		}
		h.release(s.Any())
		h.expectTaken(s.Any(), 0, "after the releases")
		for i := range 2 {
			time.Sleep(2 * time.Second)
			s.Kill(s.Replicas[0])
			s.Settle()
			h.expectTaken(s.Any(), 0, fmt.Sprint("after the releases and crash ", i+1))
		}
	})
}

func TestLeasesSurviveACrashRightAfterTheirStart(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		h := holdLeases(s, 30, time.Minute)
		time.Sleep(sim.CopyDelay)
		s.Kill(s.Replicas[0])
		s.Settle()
		h.expectTaken(s.Any(), 30, "after the crash")
	})
}

// A lease lasts for its TTL, whatever the wall clocks of the replicas say, also when it moves.
func TestLeasesIgnoreWallClocks(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		const ttl = 30 * time.Second
		ahead, behind := s.Replicas[0], s.Replicas[1]
		ahead.Clock.Step(2 * time.Hour)
		behind.Clock.Step(-2 * time.Hour)
		h := holdLeases(s, 30, ttl)
		h.renew(ahead)
		time.Sleep(ttl / 2)
		began := time.Now()
		h.renew(behind)
		renewed := time.Now()
		s.Leave(s.Replicas[2])
		behind.Clock.Step(5 * time.Hour)
		time.Sleep(time.Until(began.Add(ttl - 200*time.Millisecond)))
		h.expectTaken(ahead, 30, "just before the TTL")
		time.Sleep(time.Until(renewed.Add(ttl + 10*sim.Latency)))
		h.expectTaken(ahead, 0, "just after the TTL")
		if lapsed := ahead.Metrics().LapsedLeases + behind.Metrics().LapsedLeases; lapsed != 30 {
			t.Errorf("the replicas count %d lapsed leases, want 30", lapsed)
		}
	})
}

// One side of a split renews leases, and the other releases them or does nothing. After the split, a
// released lease is free, and the others lapse.
func TestLeasesInASplit(t *testing.T) {
	sim.Long(t)
	for _, isReleased := range []bool{false, true} {
		t.Run(fmt.Sprint("released=", isReleased), func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				const ttl = 5 * time.Minute
				left, right := s.Replicas[:2], s.Replicas[2:]
				left[0].Clock.Step(time.Hour)
				right[0].Clock.Step(-time.Hour)
				h := holdLeases(s, 40, ttl)
				time.Sleep(time.Second)
				s.Net.Partition(sim.Hosts(left), sim.Hosts(right))
				s.SettleWithin(2*time.Minute, left...)
				s.SettleWithin(2*time.Minute, right...)
				h.renew(left[0])
				renewed := time.Now()
				h.expectTaken(left[1], 40, "after renewals on this side")
				if isReleased {
					h.release(right[0])
					h.expectTaken(right[1], 0, "after releases on this side")
				}
				time.Sleep(15 * time.Second)
				s.Net.HealAll()
				healed := time.Now()
				s.SettleWithin(2*time.Minute, s.Replicas...)
				time.Sleep(time.Until(renewed.Add(ttl - 2*time.Second)))
				if isReleased {
					h.expectTaken(right[1], 0, "after the split and the releases")
				} else {
					h.expectTaken(right[1], 40, "after the split, just before the TTL")
				}
				// A copy for a standby on the other side can wait in its connection until the split ends.
				// It gives the rest of the TTL as a duration, which then begins anew.
				time.Sleep(time.Until(healed.Add(ttl)))
				h.expectTaken(right[1], 0, "after the split and the TTL")
			})
		})
	}
}

func TestReleaseWithoutAnOwnerArrivesLater(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, owner, requester := bucket.MustRule("exports", "1 concurrent"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		lease, _, _ := requester.AcquireLease(s.Context(), rule, key, time.Hour)
		time.Sleep(time.Second)
		s.Crash(owner)
		if err := requester.ReleaseLease(s.Context(), rule, key, lease); !errors.Is(err, bucket.ErrNoOwner) {
			t.Errorf("ReleaseLease() = %v, want %v", err, bucket.ErrNoOwner)
		}
		s.Settle()
		heldLeases{s, rule, map[string]cluster.Lease{key: lease}}.expectTaken(s.Any(), 0, "after the takeover")
	})
}

func TestInvalidLeaseCalls(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("exports", "1 concurrent")
		for _, ttl := range []time.Duration{0, 30, cluster.MaxLeaseTTL + 1} {
			if lease, _, err := r.AcquireLease(s.Context(), rule, "key", ttl); err == nil || lease != "" {
				t.Errorf("AcquireLease(ttl %v) = %q, %v; want an error", ttl, lease, err)
			}
		}
		if _, _, err := r.AcquireLeaseWait(s.Context(), bucket.MustRule("api", "1/second"), "key", time.Minute); !errors.Is(err, bucket.ErrNotConcurrencyLimit) {
			t.Errorf("AcquireLeaseWait(rate limit) = %v, want %v", err, bucket.ErrNotConcurrencyLimit)
		}
		if err := r.RenewLease(s.Context(), rule, "key", ""); !errors.Is(err, cluster.ErrBadLease) {
			t.Errorf("RenewLease(empty lease) = %v, want %v", err, cluster.ErrBadLease)
		}
		if err := r.ReleaseLease(s.Context(), nil, "key", ""); !errors.Is(err, bucket.ErrNilRule) {
			t.Errorf("ReleaseLease(nil rule) = %v, want %v", err, bucket.ErrNilRule)
		}
	})
}

// A replica that has missed releases for longer than a few seconds doesn't bring their leases back.
func TestReleasedLeasesStayFreeAfterACut(t *testing.T) {
	sim.Long(t)
	for name, cut := range map[string]func(*sim.Cluster){
		"replica": func(s *sim.Cluster) { s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:])) },
		"link":    func(s *sim.Cluster) { s.Net.Cut(s.Replicas[0].Host, s.Replicas[2].Host) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				h := holdLeases(s, 30, time.Hour)
				time.Sleep(time.Second)
				cut(s)
				time.Sleep(8 * time.Second)
				h.release(s.Replicas[1])
				time.Sleep(15 * time.Second)
				s.Net.HealAll()
				s.SettleWithin(2*time.Minute, s.Replicas...)
				time.Sleep(10 * time.Second)
				h.expectTaken(s.Replicas[1], 0, "after the cut")
				s.Deploy()
				h.expectTaken(s.Any(), 0, "after a deploy")
			})
		})
	}
}

func TestLeakingRuleLeavesLeasesForOthers(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		r, leaking := s.StartAlone(), bucket.MustRule("leaking", "1 concurrent")
		s.Add(r)
		const room = 100_000
		for i := range room + 1 {
			_, _, err := r.AcquireLease(s.Context(), leaking, fmt.Sprint(i), time.Hour)
			if isFull := errors.Is(err, bucket.ErrNoMemory); isFull != (i == room) {
				s.Fatalf("AcquireLease(key %d) = %v, want room for exactly %d", i, err, room)
			}
		}
		if !r.Log.Has("rule=leaking") {
			s.Errorf("the log doesn't name the rule:\n%s", r.Log)
		}
		holdLeases(s, 1000, time.Hour).expectTaken(r, 1000, "beside the leak")
	})
}
