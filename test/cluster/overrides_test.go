package cluster_test

import (
	"maps"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

func switchOff(s *sim.Cluster, r *sim.Replica, lasts time.Duration) (id string, replicas int) {
	result, err := r.Override(s.Context(), cluster.Override{Rule: "api", AllKeys: true, Change: "mode off", Until: time.Now().Add(lasts), By: "alice"})
	setup.Must(s, err)
	return result.ID, result.Replicas
}

func wantMode(s *sim.Cluster, text string, want bucket.Mode, replicas ...*sim.Replica) {
	s.Helper()
	for _, r := range replicas {
		if got := r.InForce(bucket.MustRule("api", text), "").Mode(); got != want {
			s.Errorf("%s has the mode %v under %s", r.Name(), got, text)
		}
	}
}

// An override holds in every release until its end, and in none afterwards.
func TestDeploysNeitherEndNorReviveAnOverride(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		if _, replicas := switchOff(s, s.Replicas[0], time.Minute); replicas != 2 {
			t.Errorf("%d replicas have it", replicas)
		}
		for range 2 {
			s.Join()
			s.Leave(s.Replicas[0])
		}
		wantMode(s, "50/minute", bucket.Off, s.Replicas...)
		time.Sleep(time.Minute)
		wantMode(s, "5/minute", bucket.Enforce, s.Replicas...)
	})
}

func TestOverrideCountsOnlyTheReplicasThatHaveIt(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		s.Net.Hush(s.Replicas[0].Host, s.Replicas[2].Host)
		s.Net.Hush(s.Replicas[1].Host, s.Replicas[2].Host)
		if _, replicas := switchOff(s, s.Replicas[0], time.Hour); replicas != 2 {
			t.Errorf("%d replicas have it", replicas)
		}
		time.Sleep(20 * time.Second)
		s.Calm()
		s.Settle()
		time.Sleep(time.Second)
		wantMode(s, "5/minute", bucket.Off, s.Replicas...)
	})
}

// An override was ended early. All replicas restart, and then one comes with a volume from before
// the end.
func TestOldSnapshotRevivesNoOverride(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		volume := newDisk()
		r := s.Start(1, saved(volume))[0]
		s.Settle()
		id, _ := switchOff(s, r, bucket.Month)
		time.Sleep(maxSaveDelay)
		volume.mu.Lock()
		parked := &disk{files: maps.Clone(volume.files)}
		volume.mu.Unlock()
		if _, err := r.EndOverride(s.Context(), id, "bob"); err != nil {
			t.Fatal(err)
		}
		endAll(s, nil, false)
		time.Sleep(2 * bucket.Week)
		s.Seeds = []string{s.Host(2).Addr() + sim.GossipPort}
		s.Start(1, saved(volume))
		s.Settle()
		late := s.Start(1, saved(parked))[0]
		setup.Must(t, late.WaitReady(s.Context()))
		wantMode(s, "5/minute", bucket.Enforce, s.Replicas...)
	})
}

func TestJoinerHasTheOverridesWhenReady(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		switchOff(s, s.Replicas[0], time.Hour)
		for range 3 {
			joiner := s.Start(1)[0]
			setup.Must(t, joiner.WaitReady(s.Context()))
			wantMode(s, "5/minute", bucket.Off, joiner)
		}
	})
}

// Also a repeated refusal under several rules sends a client away only until the override ends.
func TestRetryAfterUnderALoweredQuota(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rate, quota := bucket.MustRule("rate", "99/second"), bucket.MustRule("quota", "9/month calendar")
		requester, key := s.Replicas[0], s.Replicas[1].KeyOf(quota, 0)
		requester.MustTake(quota, key, 1)
		lower := cluster.Override{Rule: "quota", AllKeys: true, Change: "1/month calendar", Until: time.Now().Add(time.Minute), By: "ann"}
		if _, err := requester.Override(s.Context(), lower); err != nil {
			s.Fatal(err)
		}
		for range 5 {
			all, err := requester.TakeAll(s.Context(), []bucket.Charge{{Rule: rate, Key: key, Tokens: 1}, {Rule: quota, Key: key, Tokens: 1}})
			if d := all[1]; err != nil || d.Allowed || d.RetryAfter > time.Minute {
				s.Errorf("TakeAll()[1] = %+v, %v; want denied with a RetryAfter of at most 1m", d, err)
			}
		}
	})
}
