package snapshots

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// A snapshot is discarded, and then deleted by Maintain, only when its buckets are in another one:
//
//   - An own snapshot: one save after the save that replaces it, or after the last save. By then the next owners
//     have saved the partitions that moved (save.go).
//   - A snapshot of a process that is gone: when no owner needs it, and either the owners have saved its buckets
//     again, or the start has found them in other snapshots too (restore.go). A member deletes its own.
//   - A table of overrides: when it has been merged into one that is saved (save.go).

const (
	deletesAtOnce = 16
	// deleteAttempts and maxLeftovers bound the work and the memory for a storage that allows no
	// deletions. The next replica that starts finds the snapshots again.
	deleteAttempts = 3
	maxLeftovers   = 256
)

// discard lets Maintain delete snapshots.
func (s *Saver) discard(names ...string) {
	if len(names) > 0 {
		s.obsolete.add(names...)
		s.chores.Send()
	}
}

// deleteObsolete deletes the discarded snapshots. If that works, it tries the leftovers of earlier
// failures again.
func (s *Saver) deleteObsolete(ctx context.Context) {
	names := s.obsolete.take()
	if len(names) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*deleteAttempts*callTimeout) // Maintain has more to do
	defer cancel()
	left, err := s.delete(ctx, names)
	for range deleteAttempts - 1 {
		if len(left) == 0 || !idle.Sleep(ctx, lastPause) {
			break
		}
		left, err = s.delete(ctx, left)
	}
	switch {
	case len(left) == 0:
		s.retryLeftovers(ctx)
	case isStopped(ctx):
		s.obsolete.add(left...) // for deleteLast
	default:
		s.warnOf(left, err)
		room := maxLeftovers - len(s.leftovers)
		s.leftovers = append(s.leftovers, left[:min(room, len(left))]...)
	}
}

// retryLeftovers gives up the names that fail again: the storage works, so they can't be deleted at
// all.
func (s *Saver) retryLeftovers(ctx context.Context) {
	_, _ = s.delete(ctx, s.leftovers) // the log has a warning already
	s.leftovers = nil
}

func (s *Saver) warnOf(left []string, err error) {
	s.warnOfLeftovers.Do(func() {
		s.Log.Warn("old snapshots can't be deleted; no count is lost, but they take space, and may undo later resets if they are restored much later", "first", left[0], "error", err)
	})
}

// deleteLast deletes the discarded snapshots at the end. The next start deletes what is left.
func (s *Saver) deleteLast(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastDeleteTimeout)
	defer cancel()
	if left, err := s.delete(ctx, s.obsolete.take()); len(left) > 0 {
		s.warnOf(left, cmp.Or(err, ctx.Err()))
	}
}

// delete makes one attempt for each name. It returns the names that are left, and the first error.
func (s *Saver) delete(ctx context.Context, names []string) (left []string, first error) {
	for some := range slices.Chunk(names, deletesAtOnce) {
		if ctx.Err() != nil {
			left = append(left, some...)
			continue
		}
		results := each(some, func(name string) (any, error) {
			return call(ctx, s, &s.deletes, name, func(ctx context.Context) (any, error) { return nil, s.Storage.Delete(ctx, name) })
		})
		for i, r := range results {
			if r.Err != nil {
				left, first = append(left, some[i]), cmp.Or(first, r.Err)
			}
		}
	}
	return left, first
}
