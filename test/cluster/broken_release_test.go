package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

var barredQuota = bucket.MustRule("barred", "100/month calendar")

// bar uses up the quota of every other key, and blocks the rest.
func bar(s *sim.Cluster, keys []string) {
	for i, key := range keys {
		if i%2 == 0 {
			s.Any().MustTake(barredQuota, key, 100)
		} else if err := s.Any().Block(s.Context(), barredQuota, key, time.Hour); err != nil {
			s.Fatal(err)
		}
	}
	time.Sleep(time.Second)
}

func countBarred(s *sim.Cluster, keys []string) (n int) {
	for _, key := range keys {
		if !s.Any().MustTake(barredQuota, key, 1).Allowed {
			n++
		}
	}
	return n
}

// The replicas of a new release hold both copies of some keys, and exit together without Close.
func TestBrokenReleaseResetsNoQuota(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		old, broken, starts int
		life                time.Duration
	}{{3, 2, 1, time.Second}, {4, 4, 1, 2 * time.Second}, {1, 2, 3, 5 * time.Second}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			sim.RunReplicas(t, tt.old, func(s *sim.Cluster) {
				keys := keysOf(1000)
				bar(s, keys)
				for range tt.starts {
					release := s.Start(tt.broken)
					time.Sleep(tt.life)
					for _, r := range release {
						s.Kill(r)
					}
					s.Settle()
				}
				if reset := len(keys) - countBarred(s, keys); reset > 0 {
					s.Errorf("%d of %d keys are reset", reset, len(keys))
				}
				tellsOfTheLoss := func(r *sim.Replica) bool {
					return r.Metrics().LostPartitions > 0 && r.Log.Has("only a former holder had a copy")
				}
				if !slices.ContainsFunc(s.Replicas, tellsOfTheLoss) {
					s.Error("no loss is counted and logged")
				}
			})
		})
	}
}

// A rolling deploy has already stopped some old replicas when the new ones crash together.
func TestBrokenReleaseAfterOldReplicasHaveLeft(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		old, steps, perStep int
		uptime              time.Duration // of the old replicas
	}{{3, 2, 1, 0}, {3, 1, 2, 0}, {5, 2, 2, 6 * time.Minute}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			sim.RunReplicas(t, tt.old, func(s *sim.Cluster) {
				keys, old := keysOf(1000), slices.Clone(s.Replicas)
				time.Sleep(tt.uptime)
				bar(s, keys)
				for leavers := range slices.Chunk(old[:tt.steps*tt.perStep], tt.perStep) {
					s.Start(len(leavers))
					s.Settle()
					s.LeaveAtOnce(leavers)
				}
				for _, r := range s.Others(old...) {
					s.Kill(r)
				}
				s.Settle()
				if reset := len(keys) - countBarred(s, keys); reset > 0 {
					s.Errorf("%d of %d keys are reset", reset, len(keys))
				}
			})
		})
	}
}

// A broken release leaves one old replica, which serves alone until a late rollback.
func TestLoneSurvivorOfABrokenRelease(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		keys, old := keysOf(1000), slices.Clone(s.Replicas)
		bar(s, keys)
		release := s.Start(2)
		s.Settle()
		s.Leave(old[1])
		for _, r := range release {
			s.Kill(r)
		}
		time.Sleep(15 * time.Second)
		if passed := len(keys) - countBarred(s, keys); passed > 0 {
			s.Errorf("%d of %d barred keys pass", passed, len(keys))
		}
		login := bucket.MustRule("login", "5/minute; policy deny")
		for _, key := range keys {
			if d := old[0].MustTake(login, key, 1); !d.Allowed || d.Degraded {
				s.Fatalf("Take(login) = %+v, want allowed by the owner", d)
			}
		}

		time.Sleep(6 * time.Minute)
		s.Start(2)
		s.Settle()
		if reset := len(keys) - countBarred(s, keys); reset > 0 {
			s.Errorf("%d of %d keys are reset", reset, len(keys))
		}
	})
}

// Keys are reset after a move. As long as something newer exists, the retired copies don't count.
func TestRetiredCopyUndoesNoReset(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct {
		options []sim.Option
		happen  func(s *sim.Cluster, release []*sim.Replica)
	}{
		"a standby": {nil, func(s *sim.Cluster, release []*sim.Replica) { s.Kill(release[0]) }},
		"a snapshot": {[]sim.Option{saved(newDisk())}, func(s *sim.Cluster, release []*sim.Replica) {
			s.Kill(release[0])
			s.Kill(release[1])
		}},
		"the other side of a split": {nil, func(s *sim.Cluster, release []*sim.Replica) {
			s.Net.Partition(sim.Hosts(release), sim.Hosts(s.Others(release...)))
			s.SettleWithin(time.Minute, s.Others(release...)...)
			s.Net.HealAll()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				keys := keysOf(200)
				s.Start(2, tt.options...)
				s.Settle()
				bar(s, keys)
				release := s.Start(2, tt.options...)
				s.Settle()
				time.Sleep(maxSaveDelay)
				for _, key := range keys {
					s.Any().MustReset(barredQuota, key)
				}
				time.Sleep(maxSaveDelay)
				tt.happen(s, release)
				s.Settle()
				time.Sleep(maxSaveDelay)
				if barred := countBarred(s, keys); barred > 0 {
					s.Errorf("%d of %d resets are undone", barred, len(keys))
				}
			})
		})
	}
}

// A release crashes right after its first save, while the former owner still has its buckets.
func TestSnapshotOfABrokenReleaseUndoesNoLaterReset(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		shared, keys := newDisk(), keysOf(200)
		s.Start(1, saved(shared))
		s.Settle()
		bar(s, keys)

		storage := &mount{disk: shared}
		release := s.Start(2, saved(storage))
		hasSavedNothing := func(r *sim.Replica) bool { return r.Metrics().Snapshots.SavedBytes == 0 }
		for slices.ContainsFunc(release, hasSavedNothing) {
			time.Sleep(10 * time.Millisecond)
		}
		storage.gone.Store(true)
		for _, r := range release {
			s.Kill(r)
		}
		s.Settle()
		time.Sleep(maxSaveDelay)

		for _, key := range keys {
			s.Any().MustReset(barredQuota, key)
		}
		s.Start(1, saved(shared))
		s.Settle()
		time.Sleep(maxSaveDelay)
		if barred := countBarred(s, keys); barred > 0 {
			s.Errorf("%d of %d resets are undone", barred, len(keys))
		}
	})
}
