package snapshots

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// A snapshot is discarded, and then deleted by Maintain, only when its buckets are in another one:
//
//   - This replica's snapshot: one save after the save that replaces it, or after the final save.
//     By then the next owners have saved the partitions that moved (save.go).
//   - A departed replica's snapshot (an orphan): when no owner needs it, and either the owners have
//     saved its buckets again, or Restore also found them in other snapshots (restore.go).
//     Members delete their own snapshots.
//   - A table of overrides: when it has been merged into one that is saved (save.go).

const (
	deleteConcurrency = 16
	// deleteAttempts and maxUndeleted bound the work and the memory for a storage that allows no
	// deletions. The next replica that starts finds the snapshots again.
	deleteAttempts = 3
	maxUndeleted   = 256
)

// discard queues snapshots for deletion by Maintain.
func (s *Saver) discard(names ...string) {
	if len(names) > 0 {
		s.obsolete.add(names...)
		s.wakeMaintain.Send()
	}
}

// deleteObsolete deletes the discarded snapshots. If that succeeds, it also retries the deletions
// that failed earlier.
func (s *Saver) deleteObsolete(ctx context.Context) {
	names := s.obsolete.take()
	if len(names) == 0 {
		return
	}
	// Bound the total time, so that deletions don't hold up Maintain's other work.
	ctx, cancel := context.WithTimeout(ctx, 2*deleteAttempts*callTimeout)
	defer cancel()
	left, err := s.delete(ctx, names)
	for range deleteAttempts - 1 {
		if len(left) == 0 || !idle.Sleep(ctx, retryDelay) {
			break
		}
		left, err = s.delete(ctx, left)
	}
	switch {
	case len(left) == 0:
		s.retryUndeleted(ctx)
	case isStopped(ctx):
		s.obsolete.add(left...) // deleteAtShutdown will retry them
	default:
		s.warnUndeleted(left, err)
		room := maxUndeleted - len(s.undeleted)
		s.undeleted = append(s.undeleted, left[:min(room, len(left))]...)
	}
}

// retryUndeleted retries the failed deletions once, and then forgets them. It is called just after other
// deletions have succeeded, so a deletion that fails again will probably always fail.
func (s *Saver) retryUndeleted(ctx context.Context) {
	_, _ = s.delete(ctx, s.undeleted) // the first failure was already logged
	s.undeleted = nil
}

func (s *Saver) warnUndeleted(left []string, err error) {
	s.undeletedWarning.Do(func() {
		s.Log.Warn("old snapshots can't be deleted; no count is lost, but they take space, and may undo later resets if they are restored much later", "first", left[0], "error", err)
	})
}

// deleteAtShutdown makes a final attempt to delete the discarded snapshots. The next replica to
// start deletes any that remain.
func (s *Saver) deleteAtShutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, finalDeleteTimeout)
	defer cancel()
	if left, err := s.delete(ctx, s.obsolete.take()); len(left) > 0 {
		s.warnUndeleted(left, cmp.Or(err, ctx.Err()))
	}
}

// delete tries once to delete each snapshot. It returns the names that remain, and the first error.
func (s *Saver) delete(ctx context.Context, names []string) (left []string, first error) {
	for some := range slices.Chunk(names, deleteConcurrency) {
		if ctx.Err() != nil {
			left = append(left, some...)
			continue
		}
		results := mapParallel(some, func(name string) (any, error) {
			return callStorage(ctx, s, &s.deletes, name, func(ctx context.Context) (any, error) { return nil, s.Storage.Delete(ctx, name) })
		})
		for i, r := range results {
			if r.Err != nil {
				left, first = append(left, some[i]), cmp.Or(first, r.Err)
			}
		}
	}
	return left, first
}
