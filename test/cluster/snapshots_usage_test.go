package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// wantUsageEverywhere asks each replica for the usage of each key.
func wantUsageEverywhere(s *sim.Cluster, keys []string, used int64, wantErr error) {
	s.Helper()
	for _, r := range s.Replicas {
		for _, key := range keys {
			usage, err := r.Usage(s.Context(), monthly, key)
			if !errors.Is(err, wantErr) || err == nil && usage.Limits[0].Used != used {
				s.Fatalf("%s at %s: %+v, %v; want %d, %v", key, r.Name(), usage, err, used, wantErr)
			}
		}
	}
}

// savedUsage returns a disk on which each key has used 60 tokens.
func savedUsage(s *sim.Cluster, keys []string) *disk {
	d := newDisk()
	s.Start(1, saved(d))
	s.Settle()
	takeEach(s, keys, 60)
	endAll(s, nil, false)
	return d
}

// A worker has no storage, so only the owner can tell it that the usage is unknown.
func TestUsageFailsUntilTheStorageIsRead(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		keys := keysOf(10)
		storage := &mount{disk: savedUsage(s, keys)}
		storage.gone.Store(true)
		s.Start(2, saved(storage))
		s.Start(1, func(c *cluster.Config) { c.AskOnly = true })
		s.Settle()
		wantUsageEverywhere(s, keys, 0, bucket.ErrNotRestored)

		storage.gone.Store(false)
		time.Sleep(maxSaveDelay)
		wantUsageEverywhere(s, keys, 60, nil)

		storage.gone.Store(true) // a later outage hides nothing
		takeEach(s, keys, 1)
		time.Sleep(70 * time.Second)
		wantUsageEverywhere(s, keys, 61, nil)
		storage.gone.Store(false)
	})
}

func TestUsageFailsUntilADamagedSnapshotIsDeleted(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		keys := keysOf(10)
		d := savedUsage(s, keys)
		_, whole := changesOn(d)
		d.files[whole[0]][100]++
		r := s.Start(1, saved(d))[0]
		s.Settle()
		time.Sleep(5 * time.Minute)
		wantUsageEverywhere(s, keys, 0, bucket.ErrNotRestored)
		if !r.Log.Has(whole[0]) {
			t.Errorf("the log doesn't name the snapshot:\n%s", r.Log)
		}

		_ = d.Delete(s.Context(), whole[0])
		time.Sleep(2 * time.Minute)
		wantUsageEverywhere(s, keys, 0, nil)
	})
}
