package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Each key has leases, a request on a holder and one on an asker. Every replica must report exactly
// the slots that are held.
func TestUsageCountsEverySlot(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		const keys, limit = 30, 4
		rule, service := bucket.MustRule("exports", fmt.Sprint(limit, " concurrent")), s.Replicas[0]
		asker := s.Start(1, asksOnly)[0]
		s.Settle()
		expect := func(want int64, when string) {
			s.Helper()
			for _, r := range s.Replicas {
				for i := range keys {
					u, err := r.Usage(s.Context(), rule, fmt.Sprint(i))
					if err != nil || u.Limits[0].Used != want || u.Limits[0].Remaining != limit-want {
						s.Fatalf("%s: Usage(%d) at %s = %+v, %v; want %d slots in use", when, i, r.Name(), u, err, want)
					}
					d, err := r.Peek(s.Context(), rule, fmt.Sprint(i), 1)
					if err != nil || d.Degraded || d.Allowed != (want < limit) || d.Remaining != max(0, limit-want-1) {
						s.Fatalf("%s: Peek(%d) at %s = %+v, %v; want the decision for %d slots in use", when, i, r.Name(), d, err, want)
					}
				}
			}
		}
		forEachKey := func(call func(key string) error) {
			s.Helper()
			for i := range keys {
				setup.Must(s, call(fmt.Sprint(i)))
			}
		}
		expect(0, "at first")

		living := map[string]cluster.Lease{}
		forEachKey(func(key string) error {
			_, _, atService := service.Acquire(s.Context(), rule, key)
			_, _, atAsker := asker.Acquire(s.Context(), rule, key)
			_, _, ofDead := asker.AcquireLease(s.Context(), rule, key, time.Hour)
			lease, _, ofLiving := service.AcquireLease(s.Context(), rule, key, time.Hour)
			living[key] = lease
			return errors.Join(atService, atAsker, ofDead, ofLiving)
		})
		expect(4, "with all slots taken")

		for _, old := range s.Others(service, asker) {
			s.Seeds = seedsOf(service)
			s.Join()
			s.Leave(old)
			s.Settle()
		}
		expect(4, "after a deploy")

		forEachKey(func(key string) error { return asker.Reset(s.Context(), rule, key) })
		expect(2, "after a reset")
		forEachKey(func(key string) error { return service.RenewLease(s.Context(), rule, key, living[key]) })
		expect(3, "after a renewal")

		time.Sleep(2 * sim.CopyDelay)
		s.Crash(service)
		s.Settle()
		time.Sleep(4 * time.Second) // the request of the crashed replica is forgotten
		expect(2, "after a crash")
	})
}

func TestUsageTellsWhenTheNextLeaseLapses(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, r := bucket.MustRule("exports", "3 concurrent"), s.Replicas[0]
		key := s.Replicas[1].KeyOf(rule, 0)
		expect := func(want time.Duration) {
			s.Helper()
			if u, err := r.Usage(s.Context(), rule, key); err != nil || u.Limits[0].ResetAfter.Round(time.Second) != want {
				s.Errorf("Usage() = %+v, %v; want a ResetAfter of %v", u, err, want)
			}
		}
		release, _, _ := r.Acquire(s.Context(), rule, key)
		defer release()
		expect(0)
		_, _, _ = r.AcquireLease(s.Context(), rule, key, time.Hour)
		short, _, _ := r.AcquireLease(s.Context(), rule, key, time.Minute)
		expect(time.Minute)
		_ = r.ReleaseLease(s.Context(), rule, key, short)
		expect(time.Hour)
	})
}

// Without the owner, Peek follows the failure policy as Acquire does, and nobody knows the usage.
func TestSlotsWithoutAnOwner(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, owner, r := bucket.MustRule("exports", "3 concurrent"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		owner.Pause() // after a crash, the takeover could come before the last call
		defer owner.Resume()
		for range 2 {
			peeked, err := r.Peek(s.Context(), rule, key, 1)
			_, acquired, _ := r.Acquire(s.Context(), rule, key)
			if err != nil || !peeked.Degraded || peeked != acquired {
				s.Errorf("Peek() = %+v, %v; want the degraded decision of Acquire, %+v", peeked, err, acquired)
			}
		}
		if _, err := r.Usage(s.Context(), rule, key); !errors.Is(err, bucket.ErrNoOwner) {
			s.Errorf("Usage() = %v, want %v", err, bucket.ErrNoOwner)
		}
		if err := r.Reset(s.Context(), rule, key); !errors.Is(err, bucket.ErrNoOwner) {
			s.Errorf("Reset() = %v, want %v", err, bucket.ErrNoOwner)
		}
	})
}
