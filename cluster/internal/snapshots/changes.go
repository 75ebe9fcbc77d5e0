package snapshots

import (
	"cmp"
	"context"
)

// A replica saves a whole snapshot and, later, all buckets that have changed since that snapshot. Each
// snapshot of changes replaces the previous one, so a restore needs just the whole snapshot and the latest
// changes. When all snapshots of changes since the whole snapshot add up to its size, a new whole one is
// due. That never writes more than twice as much as the best choice would (the ski rental problem).

const (
	// A whole snapshot is split into parts of about partBytes, of which saveConcurrency are saved
	// in parallel. That bounds the memory of a save and the size of a blob.
	partBytes       = 2 << 20
	saveConcurrency = 4
	// maxChangesBytes bounds a snapshot of changes, which is always a single blob.
	maxChangesBytes = 4 << 20
)

// series is the latest whole snapshot, with its latest changes.
type series struct {
	number int // sequence number of the whole snapshot
	// parts names the blobs of the whole snapshot, and changes the one blob with its latest
	// changes, if any.
	parts, changes []string
	changeBudget   int // bytes of changes that may be saved before a whole snapshot is due
}

// saveBuckets saves any unsaved buckets, either as a snapshot of changes or as a whole snapshot.
func (s *Saver) saveBuckets(ctx context.Context, keys keyring) (err error) {
	if !s.Buckets.HasUnsaved() {
		return nil
	}
	if changes := s.copyChanges(); len(changes) > 0 {
		err = s.saveChanges(ctx, keys, changes)
	} else {
		err = s.saveWhole(ctx, keys)
	}
	if err != nil {
		s.Buckets.SaveAgain()
		return err
	}
	s.Buckets.Saved()
	return nil
}

// copyChanges returns the buckets changed since the last whole snapshot, or nil if a new whole
// snapshot is due.
func (s *Saver) copyChanges() []byte {
	budget := s.saving.current.changeBudget
	if budget == 0 {
		return nil
	}
	return s.Buckets.CopyChanges(min(budget, maxChangesBytes))
}

func (s *Saver) saveChanges(ctx context.Context, keys keyring, changes []byte) error {
	current := &s.saving.current
	name := s.nextName()
	name.base = current.number
	saved, err := s.write(ctx, s.seal(keys, name, changes))
	if err != nil {
		return err
	}
	s.saving.markReplaced(current.changes...)
	current.changes = saved
	current.changeBudget -= len(changes)
	return nil
}

// saveWhole saves a whole snapshot, which starts a new series. It writes no blob if all partitions
// are safe on other replicas.
func (s *Saver) saveWhole(ctx context.Context, keys keyring) error {
	current := &s.saving.current
	// Make the next snapshot a whole one too if this save fails: CopyAll resets the change
	// tracking, so the changes since the old whole snapshot are no longer known.
	current.changeBudget = 0
	next, err := s.writeParts(ctx, keys)
	if err != nil {
		s.saving.markReplaced(next.parts...) // the parts that were saved stay until the next save, which discards them
		return err
	}
	s.saving.markReplaced(current.parts...)
	s.saving.markReplaced(current.changes...)
	*current = next
	return nil
}

// writeParts saves a whole snapshot in parts. It returns a series with the parts that were saved,
// and the first error.
func (s *Saver) writeParts(ctx context.Context, keys keyring) (next series, first error) {
	name := s.nextName()
	next = series{number: name.number}
	var batch []sealedBlob
	flush := func() {
		saved, err := s.write(ctx, batch...)
		next.parts = append(next.parts, saved...)
		first = cmp.Or(first, err)
		batch = nil
	}
	for content := range s.Buckets.CopyAll(partBytes) {
		batch = append(batch, s.seal(keys, name, content))
		name.part++
		next.changeBudget += len(content)
		if len(batch) == saveConcurrency {
			flush()
		}
	}
	flush()
	return next, first
}

// endSeries prepares the final save: it forces the next snapshot to be a whole one, and makes it
// due if the last one held only changes. Changes can't be restored if their whole snapshot
// vanishes, and after shutdown nobody would save it again.
func (s *Saver) endSeries() {
	s.saving.current.changeBudget = 0
	if len(s.saving.current.changes) > 0 {
		s.Buckets.SaveAgain()
	}
}
