package snapshots

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

const (
	// batchBytes bounds the memory of the snapshots that are saved at the same time. Usually all
	// groups fit.
	batchBytes = 8 << 20

	// Finish makes lastAttempts to save, and then has lastDeleteTime for deletions.
	lastAttempts   = 3
	lastPause      = 200 * time.Millisecond
	lastDeleteTime = time.Second
)

// saving is what a replica knows of its own snapshots.
type saving struct {
	number   int            // of the last snapshot
	present  map[int]string // the names of the latest snapshots, by group
	replaced []string       // the snapshots that got a successor in the last save
	settings []byte         // as last saved
}

// sealed is a snapshot that is ready to be saved.
type sealed struct {
	name snapshotName
	data []byte
	done func(isSaved bool)
}

// Run saves all changes until ctx ends. Run sleeps while there is nothing to save.
func (s *Saver) Run(ctx context.Context) {
	for {
		if !s.isFailing() {
			select {
			case <-ctx.Done():
			case <-s.Changed:
			case <-s.wake:
			}
		}
		if !idle.Sleep(ctx, saveInterval) {
			return
		}
		if s.Alone && len(s.Buckets.Unsaved()) > 0 { // a second process may be counting, too
			s.mustList.Store(true)
			s.chores.Send()
		}
		err := s.save(ctx)
		if !isStopped(ctx) { // otherwise Finish tries again
			s.report(err)
		}
	}
}

// Finish saves the last changes after the end of Run, within 10 s. The error says that some are
// not saved.
func (s *Saver) Finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), callTime)
	defer cancel()
	err := s.save(ctx)
	for range lastAttempts - 1 {
		if err == nil || !idle.Sleep(ctx, lastPause) {
			break
		}
		err = s.save(ctx)
	}
	s.report(err)

	deleting, stop := context.WithTimeout(ctx, lastDeleteTime)
	defer stop()
	s.delete(deleting, s.obsolete.take()) // the next start deletes what is left
	return err
}

// save saves all changes, and returns the first error.
func (s *Saver) save(ctx context.Context) error {
	keys, err := s.keyring(ctx)
	if err != nil {
		return err
	}
	// A replaced snapshot stays for one more save. By then, the next owners of partitions that have
	// moved have saved them, too.
	replaced := s.saving.replaced
	s.saving.replaced = nil

	batch, size := s.sealSettings(keys), 0
	for _, group := range s.Buckets.Unsaved() {
		content := s.Buckets.AppendSnapshot(nil, group)
		if len(content) == 0 {
			continue // other replicas own all partitions
		}
		batch = append(batch, s.seal(keys, group, content, func(isSaved bool) {
			if isSaved {
				s.Buckets.Saved(group)
			} else {
				s.Buckets.SaveAgain(group)
			}
		}))
		size += len(content)
		if size >= batchBytes {
			err = cmp.Or(err, s.write(ctx, batch))
			batch, size = nil, 0
		}
	}
	err = cmp.Or(err, s.write(ctx, batch))
	s.discard(replaced...)
	return err
}

// sealSettings returns the snapshot of the settings, if one is due.
func (s *Saver) sealSettings(keys keyring) []sealed {
	merged := s.merged.take() // before Encode, so that the new snapshot contains all of these
	settings := s.Settings.Encode()
	if len(merged) == 0 && bytes.Equal(settings, s.saving.settings) {
		return nil
	}
	return []sealed{s.seal(keys, settingsGroup, settings, func(isSaved bool) {
		if !isSaved {
			s.merged.add(merged...)
			return
		}
		s.saving.settings = settings
		s.discard(merged...)
	})}
}

// seal makes the next snapshot of a group. done will learn whether the snapshot was saved.
func (s *Saver) seal(keys keyring, group int, content []byte, done func(isSaved bool)) sealed {
	s.saving.number++
	name := snapshotName{s.Self, group, s.saving.number}
	return sealed{name, keys.seal(name, content, s.Clock.Wall()), done}
}

// write saves some snapshots at the same time, and returns the first error.
func (s *Saver) write(ctx context.Context, batch []sealed) (first error) {
	results := callEach(ctx, s, batch, func(ctx context.Context, one sealed) (any, error) {
		return nil, s.Storage.Save(ctx, one.name.String(), one.data)
	})
	for i, one := range batch {
		err := results[i].err
		one.done(err == nil)
		if err != nil {
			first = cmp.Or(first, fmt.Errorf("saving %s: %w", one.name, err))
			continue
		}
		s.saved.Add(int64(len(one.data)))
		if former := s.saving.present[one.name.group]; former != "" {
			s.saving.replaced = append(s.saving.replaced, former)
		}
		s.saving.present[one.name.group] = one.name.String()
	}
	return first
}

func (s *Saver) isFailing() bool { return s.unsavedSince.Load() != nil }

// report logs the first of several failed saves, and the first save that succeeds again.
func (s *Saver) report(err error) {
	switch {
	case err != nil && !s.isFailing():
		s.unsavedSince.Store(new(time.Now()))
		s.Log.Error("snapshots can't be saved, so a restart of all replicas may forget charges; requests go on, and the replica tries again", "error", err)
	case err == nil && s.isFailing():
		s.unsavedSince.Store(nil)
		s.Log.Info("snapshots can be saved again")
	}
}
