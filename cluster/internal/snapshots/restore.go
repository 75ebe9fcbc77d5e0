package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

const (
	// loadsAtOnce is the number of snapshots that are loaded at the same time. An object storage may
	// need 100 ms for each.
	loadsAtOnce = 8
	// reloadTime is how long a failing storage may keep a loss from being counted.
	reloadTime = time.Minute
	// maxAge keeps sums of times within an int64.
	maxAge = 100 * 365 * 24 * time.Hour
)

// loading is what a replica knows of the snapshots of other processes.
type loading struct {
	listed map[snapshotName]bool // found in the storage at the last look; nil before it, and after a Reload
	// The name of a whole snapshot stands for its series from here on.
	unread     []snapshotName            // listed, and not loaded yet
	restored   map[snapshotName][]string // loaded, and not discarded yet; with the files that have the right seal
	superseded map[snapshotName]bool     // at the start; see retireSuperseded
	orphans    map[snapshotName]bool     // see askAboutOrphans
	retireAt   time.Time                 // restoredTime after the last load; zero if nothing is due
	giveUpAt   time.Time                 // reloadTime after the last Reload
	failing    bool
}

// Restore loads all snapshots. An error is only logged, because the service must start, and Tidy
// tries again. Call Restore before the replica owns a partition.
func (s *Saver) Restore(ctx context.Context) {
	s.load(ctx)
	if !s.loading.failing && len(s.loading.listed) == 0 {
		s.Log.Info("the storage has no snapshots, so this replica restores no limits")
	}
	s.loading.superseded = map[snapshotName]bool{}
	for n := range s.loading.restored {
		s.loading.superseded[n] = !s.Buckets.Needs(n.String())
	}
	if s.Alone {
		s.retireSuperseded()
	}
}

// retireSuperseded discards the orphans whose buckets were in other snapshots too, so that a crash loop doesn't fill the
// storage. The members must be known: the other snapshot may be that of a former owner, which soon drops the buckets,
// and an owner saves them again only after a change.
func (s *Saver) retireSuperseded() {
	s.retire(func(n snapshotName) bool { return s.loading.superseded[n] })
	s.loading.superseded = nil
}

// Reload restores the snapshots of all other replicas, also if they were restored before. A replica that has
// just crashed may still look like a member. Reload returns at once.
func (s *Saver) Reload() {
	s.mustReload.Store(true)
	s.chores.Send()
}

// Leave must be called when the replica knows the members, and before it waits for the handover of its partitions. Then
// it can leave no restored snapshot behind, which could undo later resets. Leave returns at once.
func (s *Saver) Leave() {
	s.mustAsk.Store(true)
	s.chores.Send()
}

// Tidy loads late snapshots and deletes obsolete ones until ctx ends.
func (s *Saver) Tidy(ctx context.Context) {
	for {
		s.deleteObsolete(ctx)
		if !s.awaitChores(ctx) {
			break
		}
		if s.knowsMembers.Load() && s.loading.superseded != nil {
			s.retireSuperseded()
		}
		if s.mustAsk.Swap(false) {
			s.askAboutOrphans()
		}
		if at := s.loading.retireAt; !at.IsZero() && !time.Now().Before(at) {
			s.retireDelivered(ctx)
		}
		s.findMissing(ctx)
		s.Buckets.Refill(func() bool { return s.loadLate(ctx) })
	}
	if s.areOrphansDelivered() {
		s.retire(func(n snapshotName) bool { return s.loading.orphans[n] })
	}
	s.deleteLast(context.WithoutCancel(ctx))
}

// loadLate loads what is due, and reports whether the last Reload has ended. A storage or a single
// snapshot may fail for ever, so a Reload also ends after reloadTime.
func (s *Saver) loadLate(ctx context.Context) (hasEnded bool) {
	l := &s.loading
	if s.mustReload.Swap(false) {
		l.listed, l.giveUpAt = nil, time.Now().Add(reloadTime)
		s.mustList.Store(true)
	}
	s.load(ctx)
	return !l.failing || time.Now().After(l.giveUpAt)
}

// awaitChores sleeps until Tidy has something to do. The result is false if ctx has ended.
func (s *Saver) awaitChores(ctx context.Context) bool {
	switch {
	case s.loading.failing:
		return idle.WaitAtMost(ctx, s.chores, saveInterval)
	case !s.loading.retireAt.IsZero():
		return idle.WaitAtMost(ctx, s.chores, time.Until(s.loading.retireAt))
	}
	return idle.Wait(ctx, s.chores)
}

// isOrphan reports whether the writer of a snapshot is gone. A member deletes its own snapshots.
func (s *Saver) isOrphan(n snapshotName) bool { return !s.IsMember(n.self) }

// retireDelivered discards the orphans whose buckets the owners have saved again.
func (s *Saver) retireDelivered(ctx context.Context) {
	l := &s.loading
	l.retireAt = time.Now().Add(restoredTime)
	if !s.areOrphansDelivered() {
		return
	}
	delivered := l.orphans
	if hasNew := s.askAboutOrphans(); !hasNew {
		l.retireAt = time.Time{}
	}
	// In a deploy, the last replica of the old release leaves after the last start. Nobody else would
	// delete its snapshots before their secret is retired.
	s.mustList.Store(true)
	s.load(ctx)
	// A writer beyond a split may have saved further changes. Then load has taken its series from l.orphans.
	s.retire(func(n snapshotName) bool { return delivered[n] && l.orphans[n] })
}

// areOrphansDelivered reports whether the owners have saved the orphans that they were asked about.
func (s *Saver) areOrphansDelivered() bool { return !s.isFailing() && s.Buckets.OwnersHaveSaved() }

// askAboutOrphans notes the restored snapshots whose writer is gone. It may have left a moment ago, and then the next
// owners haven't saved its partitions yet. So they are asked.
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

// retire discards chosen orphans, unless an owner needs them.
func (s *Saver) retire(isChosen func(snapshotName) bool) {
	for n, files := range s.loading.restored {
		// The writer may have become a member since it was chosen. Then the snapshot in which it has
		// saved its buckets may be this one.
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
	wasFailing := s.loading.failing
	s.loading.failing = err != nil
	if err != nil && !wasFailing && !isStopped(ctx) {
		s.Log.Error("snapshots can't be loaded, so some limits have full buckets for now; requests go on, and the replica tries again", "error", err)
	}
}

// list finds snapshots of other processes, if a look is due: all at the first look and after a Reload,
// and otherwise the new orphans. The latest snapshot of each replica comes first.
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
			l.unread = append(l.unread, n.whole())
		}
	}
	l.listed = listed
	slices.SortFunc(l.unread, func(a, b snapshotName) int {
		return cmp.Or(cmp.Compare(b.number, a.number), cmp.Compare(a.self, b.self), cmp.Compare(a.group, b.group))
	})
	l.unread = slices.Compact(l.unread)
	return nil
}

// loadUnread returns the first error of the Storage.
func (s *Saver) loadUnread(ctx context.Context, keys keyring) (first error) {
	names := s.loading.unread
	if len(names) == 0 {
		return nil
	}
	s.loading.unread = nil
	files := map[snapshotName][]snapshotName{} // of each series
	for n := range s.loading.listed {
		files[n.whole()] = append(files[n.whole()], n)
	}
	var restored int
	var unusable []error
	for some := range slices.Chunk(names, loadsAtOnce) {
		if ctx.Err() != nil {
			s.loading.unread, first = append(s.loading.unread, some...), cmp.Or(first, ctx.Err())
			continue
		}
		for i, r := range each(some, func(n snapshotName) ([]blob, error) { return s.loadSeries(ctx, files[n]) }) {
			n := some[i]
			if r.Err != nil {
				s.loading.unread, first = append(s.loading.unread, n), cmp.Or(first, fmt.Errorf("loading %s: %w", n, r.Err))
				continue
			}
			opened, errs := open(keys, r.Value)
			if err := s.restore(n, opened); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", n, err))
			} else if len(opened) > 0 {
				restored++
			}
			unusable = append(unusable, errs...)
		}
	}
	if len(unusable) > 0 {
		s.unusable.Add(int64(len(unusable)))
		s.Log.Warn("snapshots can't be restored, so some limits may start with full buckets; delete the files, or give the replica their secret and cluster name", "snapshots", len(unusable), "first", unusable[0])
	}
	if restored > 0 {
		s.loading.retireAt = time.Now().Add(restoredTime)
		s.Log.Info("restored limits from snapshots", "snapshots", restored)
		s.Wake()
	}
	return first
}

// blob is the final answer of the Storage for a name: data, or an error that no retry would change.
type blob struct {
	name snapshotName
	data []byte
	err  error
}

// loadSeries loads the snapshots of a series, the oldest first.
func (s *Saver) loadSeries(ctx context.Context, files []snapshotName) (blobs []blob, _ error) {
	for _, n := range files {
		data, err := call(ctx, s, &s.loads, n.String(), func(ctx context.Context) (blob, error) {
			data, err := s.Storage.Load(ctx, n.String())
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) {
				return blob{n, nil, err}, nil
			}
			return blob{n, data, nil}, err
		})
		if err != nil {
			return nil, err
		}
		blobs = append(blobs, data)
	}
	slices.SortFunc(blobs, func(a, b blob) int { return cmp.Compare(a.name.number, b.name.number) })
	return blobs, nil
}

// opened is a snapshot with the right seal.
type opened struct {
	name    snapshotName
	content []byte
	saved   time.Time
}

// open returns the snapshots with the right seal, and an error for each other one.
func open(keys keyring, blobs []blob) (all []opened, errs []error) {
	for _, b := range blobs {
		one, err := opened{name: b.name}, b.err
		if err == nil {
			one.content, one.saved, err = keys.open(b.name, b.data)
		}
		switch {
		case err == nil:
			all = append(all, one)
		case !errors.Is(err, fs.ErrNotExist): // a missing snapshot has a successor
			errs = append(errs, fmt.Errorf("%s: %w", b.name, err))
		}
	}
	return all, errs
}

// restore restores the whole snapshot n with its latest changes. Changes alone are of no use, and are only deleted.
func (s *Saver) restore(n snapshotName, series []opened) error {
	if len(series) == 0 {
		return nil
	}
	whole, latest := series[0], series[len(series)-1]
	if n.group == overridesGroup {
		_, err := s.Overrides.Merge(whole.content)
		if err == nil {
			s.merged.add(n.String())
		}
		return err
	}
	if whole.name == n {
		var changes []byte
		if latest.name != n {
			changes = latest.content
		}
		// Only the wall clock knows how long all replicas were away.
		age := min(max(-maxAge, s.Clock.Wall().Sub(latest.saved)), maxAge)
		if err := s.Buckets.Restore(n.String(), whole.content, changes, age); err != nil {
			return err
		}
	}
	var files []string
	for _, one := range series {
		files = append(files, one.name.String())
	}
	s.loading.restored[n] = files
	delete(s.loading.orphans, n) // after a Reload, the owners must be asked again
	return nil
}
