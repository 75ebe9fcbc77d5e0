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
	// reloadGracePeriod is how long a failing storage may keep a loss from being counted.
	reloadGracePeriod = time.Minute
)

// loading is what a replica knows of the snapshots of other processes.
type loading struct {
	listed   map[snapshotName]bool  // found in the storage at the last look; nil before it, and after a Reload
	unusable map[snapshotName]error // still in the storage, and no retry would restore them
	// From here on, a name stands for its series.
	unread     []snapshotName            // listed, and not loaded yet
	restored   map[snapshotName][]string // loaded, and not discarded yet; with the files that have the right seal
	superseded map[snapshotName]bool     // at the start; see discardSuperseded
	orphans    map[snapshotName]bool     // see askAboutOrphans
	discardAt  time.Time                 // orphanCheckInterval after the last load; zero if nothing is due
	giveUpAt   time.Time                 // reloadGracePeriod after the last Reload
	listedAt   time.Time
	failing    bool
}

// Restore loads all snapshots. Call it before the replica owns a partition. An error of the storage
// is only logged, because the service must start, and Maintain tries again. Restore fails only if the
// configuration doesn't fit the snapshots.
func (s *Saver) Restore(ctx context.Context) error {
	s.load(ctx)
	if err := s.loading.mismatch(); err != nil {
		return err
	}
	if !s.loading.failing && len(s.loading.listed) == 0 {
		s.Log.Info("the storage has no snapshots, so this replica restores no limits")
	}
	s.loading.superseded = map[snapshotName]bool{}
	for n := range s.loading.restored {
		s.loading.superseded[n] = !s.Buckets.Needs(n.String())
	}
	if s.Alone {
		s.discardSuperseded()
	}
	return nil
}

// mismatch returns an error if the storage has buckets of another configuration, and none of this.
func (l *loading) mismatch() (found error) {
	if l.failing || len(l.restored) > 0 {
		return nil
	}
	for n, err := range l.unusable {
		switch {
		case errors.Is(err, errDamaged): // it has the right key
			return nil
		case n.part == overridesPart: // a leaver's volume keeps these, also while the secret changes
		case errors.Is(err, errOtherKey):
			found = fmt.Errorf("%s: %w", n, err)
		}
	}
	return found
}

// IsRestored reports whether the replica has read the storage, and could use all snapshots in it.
// Otherwise its buckets may lack any amount of usage.
func (s *Saver) IsRestored() bool { return !s.mustReload.Load() && s.isRestored.Load() }

// discardSuperseded discards the orphans whose buckets were in other snapshots too, so that a crash
// loop doesn't fill the storage. The members must be known: the other snapshot may be that of a
// former owner, which soon drops the buckets, and an owner saves them again only after a change.
func (s *Saver) discardSuperseded() {
	s.discardOrphans(func(n snapshotName) bool { return s.loading.superseded[n] })
	s.loading.superseded = nil
}

// Reload restores the snapshots of all other replicas, also if they were restored before. A replica
// that has just crashed may still look like a member. Reload returns at once.
func (s *Saver) Reload() {
	s.mustReload.Store(true)
	s.chores.Send()
}

// Leave must be called when the replica knows the members, and before it waits for the handover of
// its partitions. Then it can leave no restored snapshot behind, which could undo later resets.
// Leave returns at once.
func (s *Saver) Leave() {
	s.mustAsk.Store(true)
	s.chores.Send()
}

// Maintain loads late snapshots and deletes obsolete ones until ctx ends.
func (s *Saver) Maintain(ctx context.Context) {
	for {
		s.deleteObsolete(ctx)
		if !s.awaitChores(ctx) {
			break
		}
		if s.knowsMembers.Load() && s.loading.superseded != nil {
			s.discardSuperseded()
		}
		if s.mustAsk.Swap(false) {
			s.askAboutOrphans()
		}
		if at := s.loading.discardAt; !at.IsZero() && !time.Now().Before(at) {
			s.discardDelivered(ctx)
		}
		s.checkSaved(ctx)
		s.Buckets.Refill(func() bool { return s.loadLate(ctx) })
	}
	if s.areOrphansDelivered() {
		s.discardOrphans(func(n snapshotName) bool { return s.loading.orphans[n] })
	}
	s.deleteLast(context.WithoutCancel(ctx))
}

// loadLate loads what is due, and reports whether the last Reload has ended. A storage or a single
// snapshot may fail for ever, so a Reload also ends after reloadGracePeriod.
func (s *Saver) loadLate(ctx context.Context) (hasEnded bool) {
	l := &s.loading
	if len(l.unusable) > 0 && time.Since(l.listedAt) >= orphanCheckInterval {
		s.mustList.Store(true) // an operator may have deleted them
	}
	if s.mustReload.Load() {
		s.isRestored.Store(false) // first, so that IsRestored is never true in between
		s.mustReload.Store(false)
		l.listed, l.giveUpAt = nil, time.Now().Add(reloadGracePeriod)
		s.mustList.Store(true)
	}
	s.load(ctx)
	return !l.failing || time.Now().After(l.giveUpAt)
}

// awaitChores sleeps until Maintain has something to do. The result is false if ctx has ended.
func (s *Saver) awaitChores(ctx context.Context) bool {
	wait := maxAge // until a signal comes
	switch {
	case s.loading.failing:
		wait = saveInterval
	case !s.loading.discardAt.IsZero():
		wait = time.Until(s.loading.discardAt)
	case len(s.loading.unusable) > 0:
		wait = orphanCheckInterval
	}
	if s.unchecked.Load() != nil {
		wait = min(wait, time.Until(s.checkAt))
	}
	return idle.WaitAtMost(ctx, s.chores, wait)
}

// isOrphan reports whether the writer of a snapshot is gone. A member deletes its own snapshots.
func (s *Saver) isOrphan(n snapshotName) bool { return !s.IsMember(n.self) }

// discardDelivered discards the orphans whose buckets the owners have saved again.
func (s *Saver) discardDelivered(ctx context.Context) {
	l := &s.loading
	l.discardAt = time.Now().Add(orphanCheckInterval)
	if !s.areOrphansDelivered() {
		return
	}
	delivered := l.orphans
	if hasNew := s.askAboutOrphans(); !hasNew {
		l.discardAt = time.Time{}
	}
	// In a deploy, the last replica of the old release leaves after the last start. Nobody else
	// would delete its snapshots before their secret is retired.
	s.mustList.Store(true)
	s.load(ctx)
	// A writer beyond a split may have saved further changes. Then load has taken its series from
	// l.orphans.
	s.discardOrphans(func(n snapshotName) bool { return delivered[n] && l.orphans[n] })
}

// areOrphansDelivered reports whether the owners have saved the orphans that they were asked about.
func (s *Saver) areOrphansDelivered() bool { return !s.isFailing() && s.Buckets.OwnersHaveSaved() }

// askAboutOrphans notes the restored snapshots whose writer is gone. It may have left a moment ago,
// and then the next owners haven't saved its partitions yet. So they are asked.
func (s *Saver) askAboutOrphans() (hasNew bool) {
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

// discardOrphans discards chosen orphans, unless an owner needs them.
func (s *Saver) discardOrphans(isChosen func(snapshotName) bool) {
	for n, files := range s.loading.restored {
		// The writer may have become a member since it was chosen. Then the snapshot in which it
		// has saved its buckets may be this one.
		if isChosen(n) && s.isOrphan(n) && !s.Buckets.Needs(n.String()) {
			s.discard(files...)
			delete(s.loading.restored, n)
		}
	}
}

// load restores the snapshots that list finds, and logs the first of several errors. After an
// error, the next call does the rest.
func (s *Saver) load(ctx context.Context) {
	keys, err := s.keyring(ctx)
	if err == nil {
		err = s.list(ctx)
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

// list finds snapshots of other processes, if a look is due: all at the first look and after a
// Reload, and otherwise the new orphans. The latest snapshot of each replica comes first.
func (s *Saver) list(ctx context.Context) error {
	if !s.mustList.Swap(false) {
		return nil
	}
	all, err := call(ctx, s, &s.loads, "list", s.Storage.List)
	if err != nil {
		s.mustList.Store(true)
		return fmt.Errorf("listing: %w", err)
	}
	l, listed := &s.loading, map[snapshotName]bool{}
	for _, text := range all {
		n, ok := parseName(text)
		if !ok || n.self == s.Self {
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
		return cmp.Or(cmp.Compare(b.number, a.number), cmp.Compare(a.self, b.self))
	})
	l.unread = slices.Compact(l.unread)
	return nil
}
