package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

const (
	// reloadGracePeriod is how long a Reload waits for a failing storage before the partitions that
	// it should restore are counted as lost.
	reloadGracePeriod = time.Minute
)

// loadState tracks the snapshots that other processes have written.
type loadState struct {
	// listed holds the blobs of the last listing that have been queued for loading, then or
	// earlier. It is nil at first and after a Reload.
	listed   map[snapshotName]bool
	unusable map[snapshotName]error // listed blobs that no retry would restore, and why
	// In the fields below, a name identifies a series: a whole snapshot with its later changes.
	unread     []snapshotName            // series listed but not loaded yet
	restored   map[snapshotName][]string // usable blobs of each loaded series, until it is discarded
	superseded map[snapshotName]bool     // series that were no longer needed when Restore ended
	orphans    map[snapshotName]bool     // series of departed writers that the owners were asked to save
	discardAt  time.Time                 // when to run discardResaved; zero if not scheduled
	giveUpAt   time.Time                 // when the last Reload's grace period ends
	listedAt   time.Time
	failing    bool
}

// Restore loads all snapshots. Call it before the replica owns a partition. An error of the storage
// is only logged, because the service must start, and Maintain tries again. Restore fails only if the
// configuration doesn't fit the snapshots.
func (s *Saver) Restore(ctx context.Context) error {
	s.load(ctx)
	if err := s.loading.checkKeyMismatch(); err != nil {
		return err
	}
	if !s.loading.failing && len(s.loading.listed) == 0 {
		s.Log.Info("the storage has no snapshots, so this replica restores no limits")
	}
	s.loading.superseded = map[snapshotName]bool{}
	for n := range s.loading.restored {
		s.loading.superseded[n] = !s.Buckets.NeedsSnapshot(n.String())
	}
	if s.Standalone {
		s.discardSuperseded()
	}
	return nil
}

// checkKeyMismatch returns an error if the storage holds buckets sealed with another key, and none
// sealed with ours.
func (l *loadState) checkKeyMismatch() (found error) {
	if l.failing || len(l.restored) > 0 {
		return nil
	}
	for n, err := range l.unusable {
		switch {
		case errors.Is(err, errDamaged): // the blob is damaged, but was sealed with our key
			return nil
		case n.part == overridesPart:
			// A snapshot of overrides with another key is no sign of a wrong configuration. A replica that leaves
			// hands its buckets over, but keeps that snapshot on its own volume. It may return only after
			// the cluster's secret has changed.
		case errors.Is(err, errOtherKey):
			found = fmt.Errorf("%s: %w", n, err)
		}
	}
	return found
}

// IsRestored reports whether the replica has read the storage, and could use all snapshots in it.
// Otherwise its buckets may lack any amount of usage.
func (s *Saver) IsRestored() bool { return !s.mustReload.Load() && s.isRestored.Load() }

// discardSuperseded discards the snapshots of departed replicas whose buckets were also found in other
// snapshots, so that a crash loop doesn't fill the storage. Call it only once the members are known. Before
// that, a live owner looks departed, and discarding its snapshot could leave its buckets in no snapshot at
// all: the owner saves again only after a change, and the other snapshot with those buckets may be deleted
// soon.
func (s *Saver) discardSuperseded() {
	s.discardOrphans(func(n snapshotName) bool { return s.loading.superseded[n] })
	s.loading.superseded = nil
}

// Reload restores the snapshots of all other replicas in the background, even if they were restored
// before. It includes those of members, because a replica that just crashed may still be listed as
// one.
func (s *Saver) Reload() {
	s.mustReload.Store(true)
	s.wakeMaintain.Send()
}

// Leave asks the owners, in the background, to save the buckets that were restored from snapshots of
// departed replicas. Maintain can then delete those snapshots when it ends; if they stayed, a later restore
// would bring back their old counts, and could undo resets. Call Leave once the members are known, and
// before waiting for the handover of the partitions.
func (s *Saver) Leave() {
	s.mustAskOwners.Store(true)
	s.wakeMaintain.Send()
}

// Maintain loads the snapshots that Restore missed and deletes obsolete ones, until ctx ends.
func (s *Saver) Maintain(ctx context.Context) {
	for {
		s.deleteObsolete(ctx)
		if !s.awaitMaintenance(ctx) {
			break
		}
		if s.knowsMembers.Load() && s.loading.superseded != nil {
			s.discardSuperseded()
		}
		if s.mustAskOwners.Swap(false) {
			s.askOwnersToSaveOrphans()
		}
		if at := s.loading.discardAt; !at.IsZero() && !time.Now().Before(at) {
			s.discardResaved(ctx)
		}
		s.checkSaved(ctx)
		s.Buckets.Refill(func() bool { return s.loadPending(ctx) })
	}
	if s.areOrphansResaved() {
		s.discardOrphans(func(n snapshotName) bool { return s.loading.orphans[n] })
	}
	s.deleteAtShutdown(context.WithoutCancel(ctx))
}

// loadPending loads new snapshots, retries failed loads and carries out a requested Reload. It
// reports whether the last Reload has ended. A storage or a single snapshot may fail forever, so a
// Reload also ends after reloadGracePeriod.
func (s *Saver) loadPending(ctx context.Context) (hasEnded bool) {
	l := &s.loading
	if len(l.unusable) > 0 && time.Since(l.listedAt) >= orphanCheckInterval {
		s.mustList.Store(true) // an operator may have deleted the unusable blobs
	}
	if s.mustReload.Load() {
		s.isRestored.Store(false) // clear this first, so that IsRestored stays false
		s.mustReload.Store(false)
		l.listed, l.giveUpAt = nil, time.Now().Add(reloadGracePeriod)
		s.mustList.Store(true)
	}
	s.load(ctx)
	return !l.failing || time.Now().After(l.giveUpAt)
}

// awaitMaintenance sleeps until Maintain has work to do. It returns false if ctx ends.
func (s *Saver) awaitMaintenance(ctx context.Context) bool {
	wait := maxAge // in effect, no timeout
	switch {
	case s.loading.failing:
		wait = saveInterval
	case !s.loading.discardAt.IsZero():
		wait = time.Until(s.loading.discardAt)
	case len(s.loading.unusable) > 0:
		wait = orphanCheckInterval
	}
	if s.uncheckedBlobs.Load() != nil {
		wait = min(wait, time.Until(s.nextMissingCheck))
	}
	return idle.WaitAtMost(ctx, s.wakeMaintain, wait)
}

// isOrphan reports whether the writer of a snapshot is gone. A member deletes its own snapshots.
func (s *Saver) isOrphan(n snapshotName) bool { return !s.IsMember(n.writer) }

// discardResaved discards the snapshots of departed replicas once the current owners have saved
// their buckets.
func (s *Saver) discardResaved(ctx context.Context) {
	l := &s.loading
	l.discardAt = time.Now().Add(orphanCheckInterval)
	if !s.areOrphansResaved() {
		return
	}
	resaved := l.orphans
	if hasNew := s.askOwnersToSaveOrphans(); !hasNew {
		l.discardAt = time.Time{}
	}
	// List the storage again, to find the snapshots of replicas that have left since. In a deploy,
	// the last old replica leaves after the last new one has started, so its snapshots would
	// otherwise stay, and become unreadable when the secret changes.
	s.mustList.Store(true)
	s.load(ctx)
	// Keep a snapshot that load has just reloaded, and so removed from l.orphans. Its writer is
	// alive on the other side of a split, and has saved further changes.
	s.discardOrphans(func(n snapshotName) bool { return resaved[n] && l.orphans[n] })
}

// areOrphansResaved reports whether this replica's saves are working, and the owners have confirmed
// the saves that askOwnersToSaveOrphans requested.
func (s *Saver) areOrphansResaved() bool { return !s.isFailing() && s.Buckets.OwnersHaveSaved() }

// askOwnersToSaveOrphans asks the owners to confirm that they have saved their buckets, if any
// restored snapshot has become an orphan (its writer is gone) since the last call. Until they
// confirm, the orphan may be the only saved copy. It updates s.loading.orphans, and reports whether
// it asked.
func (s *Saver) askOwnersToSaveOrphans() (hasNew bool) {
	l := &s.loading
	known := l.orphans
	l.orphans = map[snapshotName]bool{}
	for n := range l.restored {
		if s.isOrphan(n) {
			l.orphans[n] = true
			hasNew = hasNew || !known[n]
		}
	}
	if hasNew {
		s.Buckets.AskOwners()
	}
	return hasNew
}

// discardOrphans discards the restored snapshots that satisfy isChosen and whose writer is gone,
// unless an owner still needs them.
func (s *Saver) discardOrphans(isChosen func(snapshotName) bool) {
	for n, files := range s.loading.restored {
		// Check isOrphan again: the writer may have become a member in the meantime, and this may
		// be its current snapshot.
		if isChosen(n) && s.isOrphan(n) && !s.Buckets.NeedsSnapshot(n.String()) {
			s.discard(files...)
			delete(s.loading.restored, n)
		}
	}
}

// load restores the snapshots that queueUnread finds. After an error, the next call loads the
// remaining ones. Only the first of consecutive errors is logged.
func (s *Saver) load(ctx context.Context) {
	keys, err := s.keyring(ctx)
	if err == nil {
		err = s.queueUnread(ctx)
	}
	if err == nil {
		err = s.loadUnread(ctx, keys)
	}
	l := &s.loading
	hasReadAll := l.listed != nil && len(l.unread) == 0
	s.isRestored.Store(hasReadAll && len(l.unusable) == 0)
	wasFailing := l.failing
	l.failing = err != nil
	if err != nil && !wasFailing && !isStopped(ctx) {
		s.Log.Error("snapshots can't be loaded, so some limits have full buckets for now; requests are still served, and the replica will retry", "error", err)
	}
}

// queueUnread lists the storage if mustList is set, and queues snapshots of other processes for
// loading, each replica's latest first. It queues all of them on the first call and after a Reload,
// and otherwise only new ones whose writer is gone.
func (s *Saver) queueUnread(ctx context.Context) error {
	if !s.mustList.Swap(false) {
		return nil
	}
	all, err := callStorage(ctx, s, &s.loads, "list", s.Storage.List)
	if err != nil {
		s.mustList.Store(true)
		return fmt.Errorf("listing: %w", err)
	}
	l, listed := &s.loading, map[snapshotName]bool{}
	for _, text := range all {
		n, ok := parseName(text)
		if !ok || n.writer == s.Self {
			continue
		}
		if l.listed[n] {
			listed[n] = true
		} else if l.listed == nil || s.isOrphan(n) {
			listed[n] = true
			l.unread = append(l.unread, n.series())
		}
	}
	l.listed, l.listedAt = listed, time.Now()
	maps.DeleteFunc(l.unusable, func(n snapshotName, _ error) bool { return !listed[n] })
	slices.SortFunc(l.unread, func(a, b snapshotName) int {
		return cmp.Or(cmp.Compare(b.number, a.number), cmp.Compare(a.writer, b.writer))
	})
	l.unread = slices.Compact(l.unread)
	return nil
}
