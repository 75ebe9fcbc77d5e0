package snapshots

import (
	"bytes"
	"cmp"
	"context"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// Run saves all changes until ctx ends. Run sleeps while there is nothing to save.
func (s *Saver) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if !s.failing {
			s.awaitWork(ctx)
		}
		if idle.Sleep(ctx, saveInterval) {
			s.report(ctx, s.save(ctx, false))
		}
	}
}

// awaitWork waits for a change, or for the time to delete restored snapshots. A member deletes its own
// snapshots.
func (s *Saver) awaitWork(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-s.Changed:
	case <-s.wake:
	case <-s.tidy:
		s.retire(func(n snapshotName) bool { return !s.IsMember(n.self) })
	}
}

// Finish saves the last changes after the end of Run.
func (s *Saver) Finish() {
	ctx, cancel := context.WithTimeout(context.Background(), callTime)
	defer cancel()
	s.report(ctx, s.save(ctx, true))
}

// save saves all changes. A standalone replica first adds what a second process has saved meanwhile. A
// snapshot that can't be loaded or deleted doesn't stop the save.
func (s *Saver) save(ctx context.Context, last bool) error {
	if s.Alone && (last || len(s.Buckets.Unsaved()) > 0) {
		s.isListed = false
	}
	err := s.loadOthers(ctx)
	if s.cipher == nil {
		return err
	}
	return cmp.Or(err, s.delete(ctx, &s.former), s.saveChanges(ctx))
}

func (s *Saver) saveChanges(ctx context.Context) error {
	for _, group := range s.Buckets.Unsaved() {
		text := s.Buckets.AppendSnapshot(textStart(), group)
		if len(text) == len(textStart()) {
			continue // other replicas own all partitions
		}
		if err := s.saveGroup(ctx, group, text); err != nil {
			s.Buckets.SaveAgain(group)
			return err
		}
	}
	settings := s.Settings.Encode()
	if bytes.Equal(settings, s.settings) {
		return nil
	}
	if err := s.saveGroup(ctx, settingsGroup, append(textStart(), settings...)); err != nil {
		return err
	}
	s.settings = settings
	return s.delete(ctx, &s.merged)
}

// saveGroup replaces the snapshot of a group. The former snapshot stays until the next save: by then, the
// next owners of partitions that have moved have saved the partitions, too.
func (s *Saver) saveGroup(ctx context.Context, group int, text []byte) error {
	s.number++
	name := snapshotName{s.Self, group, s.number}.String()
	data := seal(s.cipher, text, s.Clock.Wall())
	_, err := call(ctx, s, func(ctx context.Context) (any, error) { return nil, s.Storage.Save(ctx, name, data) })
	if err != nil {
		return err
	}
	s.saved.Add(int64(len(data)))
	if former := s.present[group]; former != "" {
		s.former = append(s.former, former)
	}
	s.present[group] = name
	return nil
}

// report logs the first of several errors, and the end of the fault.
func (s *Saver) report(ctx context.Context, err error) {
	switch {
	case err != nil && ctx.Err() == context.Canceled: // Finish tries again
	case err != nil && !s.failing:
		s.failing = true
		s.Log.Error("snapshots can't be saved, loaded or deleted, so a restart of all replicas may forget charges. Requests go on, and the replica tries again", "error", err)
	case err == nil && s.failing:
		s.failing = false
		s.Log.Info("snapshots can be saved again")
	}
}

// delete deletes snapshots. After an error, the remaining names stay in the list for another attempt.
func (s *Saver) delete(ctx context.Context, names *[]string) error {
	for _, name := range *names {
		if _, err := call(ctx, s, func(ctx context.Context) (any, error) { return nil, s.Storage.Delete(ctx, name) }); err != nil {
			return err
		}
		*names = (*names)[1:]
	}
	return nil
}
