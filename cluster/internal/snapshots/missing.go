package snapshots

import (
	"context"
	"slices"
	"time"
)

// This file notices when a replica's own blobs have vanished from the storage, and saves them again.
//
// A migration may drop the table, or the database's failover may lose the last writes. Or the replica A is
// idle, and B on the other side of a split takes A for dead. B then restores A's whole snapshot, saves the
// buckets itself, and deletes A's snapshot. Without that snapshot, A's later snapshots of changes can't be
// restored. So a replica lists the storage within missingCheckInterval of each save, and once more in Finish.

// missingCheckInterval is the minimum time between two checks for missing blobs. Other replicas
// won't delete our snapshots between a save and its check, because they first wait for
// orphanCheckInterval without a new save.
const missingCheckInterval = orphanCheckInterval / 2

// neededBlobs returns the names of the snapshots that a restart needs from this replica.
func (s *Saver) neededBlobs() []string {
	return slices.Concat(s.saving.current.parts, s.saving.current.changes, s.saving.overridesBlobs)
}

// checkSaved verifies that the blobs of the last save are still in the storage, at most once per
// missingCheckInterval.
func (s *Saver) checkSaved(ctx context.Context) {
	needed := s.uncheckedBlobs.Load()
	if needed == nil || time.Now().Before(s.nextMissingCheck) {
		return
	}
	s.nextMissingCheck = time.Now().Add(missingCheckInterval)
	if s.findMissing(ctx, *needed) == nil {
		s.uncheckedBlobs.CompareAndSwap(needed, nil) // a save in the meantime needs its own check
	}
}

// findMissing lists the storage. If any needed blob is missing, it records the name and triggers an
// immediate save.
func (s *Saver) findMissing(ctx context.Context, needed []string) error {
	all, err := callStorage(ctx, s, &s.loads, "list", s.Storage.List)
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(needed, func(name string) bool { return slices.Contains(all, name) })
	if len(missing) > 0 {
		s.missing.add(missing...)
		s.Wake()
		s.saveNow.Send() // the changes have waited for saveInterval already
	}
	return nil
}

// markMissingUnsaved marks the content of missing blobs as unsaved, unless the blobs were replaced
// since the check.
func (s *Saver) markMissingUnsaved() {
	current := &s.saving.current
	for _, name := range s.missing.take() {
		switch {
		case slices.Contains(s.saving.overridesBlobs, name):
			s.saving.overrides = nil
		case slices.Contains(current.parts, name), slices.Contains(current.changes, name):
			current.changeBudget = 0
			s.Buckets.SaveAgain()
		}
	}
}
