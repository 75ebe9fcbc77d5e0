package snapshots

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// A replica saves a whole snapshot and, later, the buckets that have changed since that one. Each
// snapshot of changes replaces the last, so a restore needs two. When the changes have cost as many
// bytes as the whole snapshot, a new whole one is due. That never writes more than twice as much as
// the best choice would (the ski rental problem).

const (
	// A whole snapshot is cut into parts of about partBytes, and partsAtOnce are saved at the same
	// time. That bounds the memory of a save, and the size of a blob.
	partBytes   = 2 << 20
	partsAtOnce = 4
	// maxChangesBytes does the same for a snapshot of changes, which is always one blob.
	maxChangesBytes = 4 << 20

	// checkInterval is the shortest time between two runs of findMissing. In between the series is
	// safe, because other replicas delete only one that hasn't changed for restoredTime.
	checkInterval = restoredTime / 2
)

// series is the latest whole snapshot, with its latest changes.
type series struct {
	number         int       // of the whole snapshot
	parts, changes []string  // the names of the blobs; at most one has changes
	credit         int       // the bytes that further changes may take
	checked        time.Time // when the parts were saved, or last looked for
}

// saveBuckets saves the changes or a whole snapshot, if one is due.
func (s *Saver) saveBuckets(ctx context.Context, keys keyring) (err error) {
	s.distrustMissing()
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

// copyChanges returns nothing if a whole snapshot is due.
func (s *Saver) copyChanges() []byte {
	credit := s.saving.present.credit
	if credit == 0 {
		return nil
	}
	return s.Buckets.CopyChanges(min(credit, maxChangesBytes))
}

func (s *Saver) saveChanges(ctx context.Context, keys keyring, changes []byte) error {
	present := &s.saving.present
	name := s.nextName()
	name.base = present.number
	saved, err := s.write(ctx, s.seal(keys, name, changes))
	if err != nil {
		return err
	}
	s.saving.replace(present.changes...)
	present.changes = saved
	present.credit -= len(changes)
	if time.Since(present.checked) >= checkInterval {
		present.checked = time.Now()
		s.bases.add(present.parts...)
		s.chores.Send()
	}
	return nil
}

// saveWhole begins a new series. That has no blob if all partitions are safe at other replicas.
func (s *Saver) saveWhole(ctx context.Context, keys keyring) error {
	present := &s.saving.present
	present.credit = 0 // changes count from now on, so they don't fit it even if this save fails
	next, err := s.writeParts(ctx, keys)
	if err != nil {
		s.saving.replace(next.parts...) // they may be of use until the next attempt
		return err
	}
	s.saving.replace(present.parts...)
	s.saving.replace(present.changes...)
	*present = next
	return nil
}

// writeParts returns a series with the parts that it has saved, and the first error.
func (s *Saver) writeParts(ctx context.Context, keys keyring) (next series, first error) {
	name := s.nextName()
	next = series{number: name.number, checked: time.Now()}
	var batch []sealed
	flush := func() {
		saved, err := s.write(ctx, batch...)
		next.parts = append(next.parts, saved...)
		first = cmp.Or(first, err)
		batch = nil
	}
	for content := range s.Buckets.CopyAll(partBytes) {
		batch = append(batch, s.seal(keys, name, content))
		name.part++
		next.credit += len(content)
		if len(batch) == partsAtOnce {
			flush()
		}
	}
	flush()
	return next, first
}

// endSeries makes the next snapshot a whole one, and lets it replace the changes. After the end,
// findMissing couldn't notice that changes have lost their whole snapshot.
func (s *Saver) endSeries() {
	s.saving.present.credit = 0
	if len(s.saving.present.changes) > 0 {
		s.Buckets.SaveAgain()
	}
}

// findMissing looks for the whole snapshot that the last changes rest on. A is idle, and B beyond
// a split takes it for dead. B restores A's snapshot, saves the buckets itself, and deletes it.
// Then A's next changes can't be restored.
func (s *Saver) findMissing(ctx context.Context) {
	needed := s.bases.take()
	if len(needed) == 0 {
		return
	}
	all, err := call(ctx, s, &s.loads, "list", s.Storage.List)
	if err != nil {
		return
	}
	missing := slices.DeleteFunc(needed, func(name string) bool { return slices.Contains(all, name) })
	if len(missing) > 0 {
		s.missing.add(missing...)
		s.Wake()
		s.urgent.Send() // the changes have waited for saveInterval already
	}
}

// distrustMissing makes a whole snapshot due if findMissing has missed a part of the present one.
func (s *Saver) distrustMissing() {
	for _, name := range s.missing.take() {
		if slices.Contains(s.saving.present.parts, name) {
			s.endSeries()
		}
	}
}
