package test

import (
	"maps"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func (s *sim) takeEach(keys []string, tokens int64) {
	for _, key := range keys {
		s.any().take(monthly, key, tokens)
	}
}

func (s *sim) wantEach(keys []string, left int64) {
	s.Helper()
	for _, key := range keys {
		s.wantLeft(s.any(), monthly, key, left)
	}
}

func TestStorageIsAwayAtTheStart(t *testing.T) {
	simulate(t, func(s *sim) {
		shared, keys := &mount{disk: newDisk()}, keysOf(20)
		before, meanwhile := keys[:10], keys[10:]
		s.start(1, saved(shared))
		s.settle()
		s.takeEach(before, 60)
		s.endAll(nil, false)

		shared.gone.Store(true)
		s.start(1, saved(shared))
		s.start(1, saved(shared))
		s.settle()
		s.takeEach(meanwhile, 30)
		shared.gone.Store(false)
		time.Sleep(saveTime)
		s.wantEach(before, 40)
		s.any().reset(monthly, before[0])
		s.endAll(nil, false)

		s.start(1, saved(shared))
		s.settle()
		s.wantEach(before[:1], 100)
		s.wantEach(before[1:], 40)
		s.wantEach(meanwhile, 70)
	})
}

// The storage also has the digest key of a standalone replica.
func TestStorageOfStandaloneReplicaIsAwayAtTheStart(t *testing.T) {
	simulate(t, func(s *sim) {
		folder := &mount{disk: newDisk()}
		for run := range int64(3) {
			folder.gone.Store(run < 2)
			r := s.startSaved(folder)
			folder.gone.Store(false)
			time.Sleep(saveTime)
			s.wantLeft(r, monthly, "alice", 100-10*run)
			r.take(monthly, "alice", 10)
			s.leave(r)
		}
	})
}

// Two processes save without knowing of each other. Neither has the later snapshots.
func TestUnrelatedSnapshotsAreMerged(t *testing.T) {
	simulate(t, func(s *sim) {
		first, second := newDisk(), newDisk()
		for key, d := range map[string]*disk{"alice": first, "bob": second} {
			d.files["shoal-secret"] = []byte("the same in both")
			r := s.startSaved(d)
			r.take(monthly, key, 60)
			s.leave(r)
		}
		maps.Copy(first.files, second.files)
		r := s.startSaved(first)
		s.wantLeft(r, monthly, "alice", 40)
		s.wantLeft(r, monthly, "bob", 40)
	})
}

// The replica with the old snapshots starts first, and stays the owner of some partitions.
func TestSnapshotsOfFormerOwner(t *testing.T) {
	simulate(t, func(s *sim) {
		old, latest, keys := &mount{disk: newDisk()}, newDisk(), keysOf(60)
		reset, charged, meanwhile := keys[:20], keys[20:40], keys[40:]
		former := s.start(1, saved(old))[0]
		s.settle()
		s.takeEach(keys, 60)
		time.Sleep(saveTime)
		old.gone.Store(true)
		s.start(1, saved(latest))
		s.settle()
		s.leave(former)
		for _, key := range reset {
			s.any().reset(monthly, key)
		}
		s.takeEach(charged, 10)
		s.endAll(nil, false)

		old.gone.Store(false)
		s.start(1, saved(old))
		s.settle()
		s.takeEach(meanwhile, 20)
		s.start(1, saved(latest))
		s.settle()
		s.wantEach(reset, 100)
		s.wantEach(charged, 30)
		s.wantEach(meanwhile, 20)
	})
}

func TestSnapshotOfTheWindowBefore(t *testing.T) {
	simulate(t, func(s *sim) {
		folder, hourly := newDisk(), bucket.MustRule("hourly", "100/hour fixed")
		former, next := s.startSaved(folder), s.startSaved(folder)
		time.Sleep(saveTime)
		former.take(hourly, "alice", 90)
		s.leave(former)
		time.Sleep(time.Hour)
		next.take(hourly, "alice", 10)
		time.Sleep(saveTime)
		s.wantLeft(next, hourly, "alice", 90)
	})
}

// Charges before the first ownership count on top of the snapshots, whichever member has the snapshots.
func TestEarlyChargesAreAddedToSnapshots(t *testing.T) {
	simulate(t, func(s *sim) {
		folder, keys := newDisk(), keysOf(20)
		s.start(1, saved(folder))
		s.settle()
		s.takeEach(keys, 60)
		s.endAll(nil, false)

		s.seeds = []string{"10.0.0.2", "10.0.0.3"}
		s.start(1, saved(newDisk()))
		s.takeEach(keys, 10) // before the replica has found the cluster
		s.start(1, saved(folder))
		s.settle()
		s.wantEach(keys, 30)
	})
}

// A later snapshot replaces restored buckets, but no charged bucket. Token buckets have their own code for a charge.
func TestLaterSnapshotKeepsCharges(t *testing.T) {
	simulate(t, func(s *sim) {
		folder, steady := newDisk(), bucket.MustRule("steady", "100/720h")
		former := s.startSaved(folder)
		former.take(steady, "alice", 20)
		time.Sleep(saveTime)
		next := s.startSaved(folder)
		former.take(steady, "alice", 10)
		s.leave(former)
		next.take(steady, "alice", 50)
		time.Sleep(saveTime)
		s.wantLeft(next, steady, "alice", 30)
	})
}
