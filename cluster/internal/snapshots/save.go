package snapshots

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/usercode"
)

const (
	// batchBytes bounds the memory of the snapshots that are saved at the same time. Usually all
	// groups fit.
	batchBytes = 8 << 20

	// Finish waits for Run's last saves for awaitTime, makes lastAttempts to save, and then has lastDeleteTime for
	// deletions.
	awaitTime      = time.Second
	lastAttempts   = 3
	lastPause      = 200 * time.Millisecond
	lastDeleteTime = 5 * time.Second
)

// saving is what a replica knows of its own snapshots.
type saving struct {
	number    int            // of the last snapshot
	present   map[int]series // by group
	replaced  []string       // the snapshots that got a successor in the last save
	overrides []byte         // as last saved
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
		if !idle.WaitAtMost(ctx, s.urgent, saveInterval) {
			return
		}
		if !s.knowsMembers.Swap(true) {
			s.chores.Send()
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
	s.awaitSaves(ctx)
	s.endSeries()
	err := s.save(ctx)
	for range lastAttempts - 1 {
		if err == nil || !idle.Sleep(ctx, lastPause) {
			break
		}
		err = s.save(ctx)
	}
	s.report(err)

	if err == nil {
		s.discard(s.saving.replaced...) // what has moved is saved by its next owner, or in the last snapshots
		s.saving.replaced = nil
	}
	s.deleteLast(ctx)
	return err
}

// awaitSaves waits for the saves that Run has given up, so that Finish can delete their snapshots.
func (s *Saver) awaitSaves(ctx context.Context) {
	const pollTime = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, awaitTime)
	defer cancel()
	for !s.saves.IsIdle() && idle.Sleep(ctx, pollTime) {
	}
}

// save saves all changes, and returns the first error.
func (s *Saver) save(ctx context.Context) error {
	keys, err := s.keyring(ctx)
	if err != nil {
		return err
	}
	if s.saves.IsFull() { // so don't copy all buckets in vain
		s.errors.Add(1)
		return usercode.ErrBusy
	}
	s.distrustMissing()
	// A replaced snapshot stays for one more save. By then, the next owners of partitions that have
	// moved have saved them, too.
	replaced := s.saving.replaced
	s.saving.replaced = nil

	batch, size := s.sealOverrides(keys), 0
	for _, group := range s.Buckets.Unsaved() {
		content, base := s.copyGroup(group)
		if len(content) == 0 { // all partitions are safe at other replicas
			s.saving.forget(group)
			continue
		}
		batch = append(batch, s.seal(keys, group, base, content, func(isSaved bool) {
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
	if err == nil { // until then, the late snapshots may be the latest
		s.saving.replaced = append(s.saving.replaced, s.late.take()...)
	}
	return err
}

// sealOverrides returns the snapshot of the overrides, if one is due.
func (s *Saver) sealOverrides(keys keyring) []sealed {
	merged := s.merged.take() // before Encode, so that the new snapshot contains all of these
	overrides := s.Overrides.Encode()
	if len(merged) == 0 && bytes.Equal(overrides, s.saving.overrides) {
		return nil
	}
	return []sealed{s.seal(keys, overridesGroup, 0, overrides, func(isSaved bool) {
		if !isSaved {
			s.merged.add(merged...)
			return
		}
		s.saving.overrides = overrides
		s.discard(merged...)
	})}
}

// seal makes the next snapshot of a group. done will learn whether the snapshot was saved.
func (s *Saver) seal(keys keyring, group, base int, content []byte, done func(isSaved bool)) sealed {
	s.saving.number++
	name := snapshotName{s.Self, group, s.saving.number, base}
	return sealed{name, keys.seal(name, content, s.Clock.Wall()), done}
}

// write saves some snapshots at the same time, and returns the first error.
func (s *Saver) write(ctx context.Context, batch []sealed) (first error) {
	results := each(batch, func(one sealed) (any, error) {
		return call(ctx, s, &s.saves, strconv.Itoa(one.name.group), func(ctx context.Context) (any, error) {
			err := s.Storage.Save(ctx, one.name.String(), one.data)
			if ctx.Err() != nil {
				s.late.add(one.name.String())
				return nil, ctx.Err()
			}
			return nil, err
		})
	})
	for i, one := range batch {
		err := results[i].Err
		one.done(err == nil)
		if err != nil {
			first = cmp.Or(first, fmt.Errorf("saving %s: %w", one.name, err))
			continue
		}
		s.saved.Add(int64(len(one.data)))
		s.saving.replace(one.name, len(one.data))
		if one.name.base != 0 {
			s.bases.add(one.name.whole().String())
			s.chores.Send()
		}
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
