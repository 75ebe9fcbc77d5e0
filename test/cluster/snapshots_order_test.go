package cluster_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

func takeEach(s *sim.Cluster, keys []string, tokens int64) {
	for _, key := range keys {
		s.Any().MustTake(monthly, key, tokens)
	}
}

func wantEach(s *sim.Cluster, keys []string, left int64) {
	s.Helper()
	for _, key := range keys {
		wantLeft(s, s.Any(), monthly, key, left)
	}
}

func TestStorageIsAwayAtTheStart(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		shared, keys := &mount{disk: newDisk()}, keysOf(20)
		before, meanwhile := keys[:10], keys[10:]
		s.Start(1, saved(shared))
		s.Settle()
		takeEach(s, before, 60)
		endAll(s, nil, false)

		shared.gone.Store(true)
		s.Start(1, saved(shared))
		s.Start(1, saved(shared))
		s.Settle()
		takeEach(s, meanwhile, 30)
		shared.gone.Store(false)
		time.Sleep(maxSaveDelay)
		wantEach(s, before, 40)
		s.Any().MustReset(monthly, before[0])
		endAll(s, nil, false)

		s.Start(1, saved(shared))
		s.Settle()
		wantEach(s, before[:1], 100)
		wantEach(s, before[1:], 40)
		wantEach(s, meanwhile, 70)
	})
}

// The storage also has the digest key of a standalone replica.
func TestStorageOfStandaloneReplicaIsAwayAtTheStart(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		dir := &mount{disk: newDisk()}
		for run := range int64(3) {
			dir.gone.Store(run < 2)
			r := startSaved(s, dir)
			dir.gone.Store(false)
			time.Sleep(maxSaveDelay)
			wantLeft(s, r, monthly, "alice", 100-10*run)
			r.MustTake(monthly, "alice", 10)
			s.Leave(r)
		}
	})
}

// Two processes save without knowing of each other. Neither has the later snapshots.
func TestUnrelatedSnapshotsAreMerged(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		first, second := newDisk(), newDisk()
		for key, d := range map[string]*disk{"alice": first, "bob": second} {
			d.files["shoal-secret"] = []byte("the same in both")
			r := startSaved(s, d)
			r.MustTake(monthly, key, 60)
			s.Leave(r)
		}
		maps.Copy(first.files, second.files)
		r := startSaved(s, first)
		wantLeft(s, r, monthly, "alice", 40)
		wantLeft(s, r, monthly, "bob", 40)
	})
}

// The replica with the old snapshots starts first, and stays the owner of some partitions.
func TestSnapshotsOfFormerOwner(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		old, latest, keys := &mount{disk: newDisk()}, newDisk(), keysOf(60)
		reset, charged, meanwhile := keys[:20], keys[20:40], keys[40:]
		former := s.Start(1, saved(old))[0]
		s.Settle()
		takeEach(s, keys, 60)
		time.Sleep(maxSaveDelay)
		old.gone.Store(true)
		s.Start(1, saved(latest))
		s.Settle()
		s.Remove(former)
		_ = former.Close() // its disk is gone
		for _, key := range reset {
			s.Any().MustReset(monthly, key)
		}
		takeEach(s, charged, 10)
		endAll(s, nil, false)

		old.gone.Store(false)
		s.Start(1, saved(old))
		s.Settle()
		takeEach(s, meanwhile, 20)
		s.Start(1, saved(latest))
		s.Settle()
		wantEach(s, reset, 100)
		wantEach(s, charged, 30)
		wantEach(s, meanwhile, 20)
	})
}

func TestSnapshotOfTheWindowBefore(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		dir, hourly := newDisk(), bucket.MustRule("hourly", "100/hour fixed")
		former, next := startSaved(s, dir), startSaved(s, dir)
		time.Sleep(maxSaveDelay)
		former.MustTake(hourly, "alice", 90)
		s.Leave(former)
		time.Sleep(time.Hour)
		next.MustTake(hourly, "alice", 10)
		time.Sleep(maxSaveDelay)
		wantLeft(s, next, hourly, "alice", 90)
	})
}

// Charges before the first ownership count on top of the snapshots, whichever member has the
// snapshots.
func TestEarlyChargesAreAddedToSnapshots(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		dir, keys := newDisk(), keysOf(20)
		s.Start(1, saved(dir))
		s.Settle()
		takeEach(s, keys, 60)
		endAll(s, nil, false)

		s.Seeds = []string{"10.0.0.2", "10.0.0.3"}
		s.Start(1, saved(newDisk()))
		takeEach(s, keys, 10) // before the replica has found the cluster
		s.Start(1, saved(dir))
		s.Settle()
		wantEach(s, keys, 30)
	})
}

// A later snapshot replaces restored buckets, but no charged bucket. Token buckets have their own
// code for a charge.
func TestLaterSnapshotKeepsCharges(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		dir, steady := newDisk(), bucket.MustRule("steady", "100/720h")
		former := startSaved(s, dir)
		former.MustTake(steady, "alice", 20)
		time.Sleep(maxSaveDelay)
		next := startSaved(s, dir)
		former.MustTake(steady, "alice", 10)
		s.Leave(former)
		next.MustTake(steady, "alice", 50)
		time.Sleep(maxSaveDelay)
		wantLeft(s, next, steady, "alice", 30)
	})
}

// The replica that restores a snapshot isn't the owner of its keys, and only the owner's saves
// fail.
func TestSnapshotStaysUntilTheOwnerHasSaved(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		old, full, keys := newDisk(), &mount{disk: newDisk()}, keysOf(20)
		s.Start(1, saved(old))
		s.Settle()
		takeEach(s, keys, 60)
		s.Leave(s.Any())
		restored := slices.Collect(maps.Keys(old.files))
		isKept := func(name string) bool {
			_, err := old.Load(s.Context(), name)
			return err == nil
		}

		s.Started = 0
		s.Start(1, saved(full))
		s.Settle()
		full.gone.Store(true)
		s.Start(1, saved(old))
		s.Settle()
		time.Sleep(130 * time.Second)
		if !slices.ContainsFunc(restored, isKept) {
			s.Error("the only snapshots of the owner's keys are deleted")
		}
		full.gone.Store(false)
		time.Sleep(2 * time.Minute)
		if slices.ContainsFunc(restored, isKept) {
			s.Error("the snapshots stay, although the owner has saved their keys")
		}
	})
}

// Owner and standby crash while the storage is away. The snapshots have their keys, so nothing is
// lost.
func TestStorageIsAwayAtATakeover(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		shared, keys := &mount{disk: newDisk()}, keysOf(20)
		survivor := s.Start(3, saved(shared))[0]
		s.Settle()
		takeEach(s, keys, 60)
		time.Sleep(maxSaveDelay)
		shared.gone.Store(true)
		for _, r := range s.Others(survivor) {
			s.Kill(r)
		}
		s.Settle()
		time.Sleep(maxSaveDelay)
		wantUsageEverywhere(s, keys, 0, bucket.ErrNotRestored)
		shared.gone.Store(false)
		time.Sleep(maxSaveDelay)
		wantUsageEverywhere(s, keys, 60, nil)
		if lost := survivor.Metrics().LostPartitions; lost > 0 || survivor.Log.Has("lost their counts") {
			s.Errorf("%d partitions are counted as lost", lost)
		}
	})
}

// A storage that never works doesn't hide a loss.
func TestLossIsCountedWithoutStorage(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		survivor := s.Start(3, saved(troubled{newDisk(), failing(".")}))[0]
		s.Settle()
		for _, r := range s.Others(survivor) {
			s.Kill(r)
		}
		s.Settle()
		time.Sleep(time.Minute + maxSaveDelay)
		if survivor.Metrics().LostPartitions == 0 || !survivor.Log.Has("lost their counts") {
			s.Error("no loss is counted and logged")
		}
	})
}

// A replica that doesn't know the members yet takes all snapshots for those of former processes.
func TestShortVisitKeepsTheSnapshotsOfMembers(t *testing.T) {
	sim.Long(t)
	for _, visit := range []time.Duration{0, 20 * time.Millisecond, 200 * time.Millisecond} {
		t.Run(visit.String(), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				shared, keys := newDisk(), keysOf(60)
				mounts := []*mount{{disk: shared}, {disk: shared}}
				for _, m := range mounts {
					s.Start(1, saved(m))
				}
				s.Settle()
				takeEach(s, keys, 60)
				time.Sleep(2 * maxSaveDelay)

				visitor := s.Start(1, saved(shared))[0]
				time.Sleep(visit)
				s.Leave(visitor)
				time.Sleep(2 * maxSaveDelay)
				endAll(s, mounts, true)

				s.Start(1, saved(shared))
				s.Settle()
				wantEach(s, keys, 40)
			})
		})
	}
}
