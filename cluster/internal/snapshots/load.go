package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"
)

const (
	// loadConcurrency is the number of blobs loaded in parallel. An object storage may take 100 ms
	// for each.
	loadConcurrency = 8
	// maxAge caps the age of a snapshot, so that time arithmetic doesn't overflow an int64.
	maxAge = 100 * 365 * 24 * time.Hour
)

// A blob is the result of loading and decrypting one name: its content, or a permanent error.
type blob struct {
	name    snapshotName
	content []byte
	savedAt time.Time
	err     error // the blob is missing or unusable, and no retry would change that
}

// loadUnread restores the snapshots that were listed but not loaded yet, and returns the first
// error of the Storage.
func (s *Saver) loadUnread(ctx context.Context, keys keyring) (first error) {
	l := &s.loading
	if len(l.unread) == 0 {
		return nil
	}
	batches := l.batches()
	l.unread = nil
	restored, unusable := 0, map[snapshotName]error{}
	for _, batch := range batches {
		blobs, errs := s.loadBlobs(ctx, keys, batch.blobs)
		for _, n := range batch.series {
			if errs[n] != nil {
				l.unread, first = append(l.unread, n), cmp.Or(first, errs[n])
				continue
			}
			used, failed := s.restoreSeries(n, blobs[n])
			restored += used
			maps.Copy(unusable, failed)
		}
	}
	s.recordUnusable(unusable)
	if restored > 0 {
		l.discardAt = time.Now().Add(orphanCheckInterval)
		s.Log.Info("restored limits from snapshots", "snapshots", restored)
		s.Wake()
	}
	return first
}

// A batch is a group of series (whole snapshots with their changes) that are loaded into memory
// together. It may contain several small series, but at most one large one.
type batch struct{ series, blobs []snapshotName }

// batches groups the snapshots that aren't loaded yet into batches of about loadConcurrency blobs.
// A whole snapshot and its changes are always in the same batch.
func (l *loadState) batches() (all []batch) {
	blobs := map[snapshotName][]snapshotName{}
	for n := range l.listed {
		blobs[n.series()] = append(blobs[n.series()], n)
	}
	var next batch
	for _, n := range l.unread {
		next.series = append(next.series, n)
		next.blobs = append(next.blobs, blobs[n]...)
		if len(next.blobs) >= loadConcurrency {
			all, next = append(all, next), batch{}
		}
	}
	return append(all, next)
}

// loadBlobs loads the named blobs. It returns them and any storage errors, both keyed by the whole
// snapshot that they belong to.
func (s *Saver) loadBlobs(ctx context.Context, keys keyring, names []snapshotName) (map[snapshotName][]blob, map[snapshotName]error) {
	blobs, errs := map[snapshotName][]blob{}, map[snapshotName]error{}
	for some := range slices.Chunk(names, loadConcurrency) {
		results := mapParallel(some, func(n snapshotName) (blob, error) { return s.loadBlob(ctx, keys, n) })
		for i, n := range some {
			if err := results[i].Err; err != nil {
				errs[n.series()] = fmt.Errorf("loading %s: %w", n, err)
				continue
			}
			blobs[n.series()] = append(blobs[n.series()], results[i].Value)
		}
	}
	return blobs, errs
}

func (s *Saver) loadBlob(ctx context.Context, keys keyring, n snapshotName) (blob, error) {
	if err := ctx.Err(); err != nil {
		return blob{}, err
	}
	return callStorage(ctx, s, &s.loads, n.String(), func(ctx context.Context) (blob, error) {
		data, err := s.Storage.Load(ctx, n.String())
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrInvalid) {
			return blob{name: n, err: err}, nil
		}
		if err != nil {
			return blob{}, err
		}
		content, saved, err := keys.open(n, data)
		return blob{n, content, saved, err}, nil
	})
}

// restoreSeries restores the whole snapshot n and its latest changes from blobs. It returns the
// number of usable blobs, and an error for each unusable one.
func (s *Saver) restoreSeries(n snapshotName, blobs []blob) (usable int, unusable map[snapshotName]error) {
	changes := latestChanges(blobs)
	unusable = map[snapshotName]error{}
	var files []string
	for _, b := range blobs {
		err := s.restoreBlob(b, changes)
		switch {
		case errors.Is(b.err, fs.ErrNotExist): // replaced and deleted since the listing
		case err != nil:
			unusable[b.name] = err
		case b.name.part == overridesPart:
			usable++
			s.mergedOverrides.add(b.name.String())
		default:
			usable++
			files = append(files, b.name.String())
		}
	}
	if len(files) > 0 {
		s.loading.restored[n] = files
		delete(s.loading.orphans, n) // if n was loaded before, the owners must save its buckets again
	}
	return usable, unusable
}

// latestChanges returns the newest usable snapshot of changes among the blobs, or the zero blob.
func latestChanges(series []blob) (latest blob) {
	for _, b := range series {
		hasChanges := b.err == nil && b.name.base != 0
		if hasChanges && b.name.number > latest.name.number {
			latest = b
		}
	}
	return latest
}

// restoreBlob restores the content of b: either the overrides, or buckets of a whole snapshot, to
// which it applies changes.
func (s *Saver) restoreBlob(b, changes blob) error {
	switch {
	case b.err != nil:
		return b.err
	case b.name.base != 0:
		return nil // changes are applied together with their whole snapshot
	case b.name.part == overridesPart:
		_, err := s.Overrides.Merge(b.content)
		return err
	}
	// Use the wall clock, since no other clock covers the time when all replicas were down.
	age := s.Clock.Wall().Sub(cmp.Or(changes.savedAt, b.savedAt))
	age = min(max(-maxAge, age), maxAge)
	return s.Buckets.Restore(b.name.series().String(), b.content, changes.content, age)
}

// recordUnusable counts and logs unusable blobs, and remembers them until they are deleted.
func (s *Saver) recordUnusable(found map[snapshotName]error) {
	const maxLogged = 10
	if len(found) == 0 {
		return
	}
	maps.Copy(s.loading.unusable, found)
	s.unusable.Add(int64(len(found)))
	var causes []string
	for n, err := range found {
		causes = append(causes, fmt.Sprintf("%s: %v", n, err))
	}
	slices.Sort(causes)
	s.Log.Warn("snapshots can't be restored, so some limits may start with full buckets, and Usage fails; delete them, or give the replica their secret and cluster name",
		"snapshots", len(found), "first", causes[:min(len(causes), maxLogged)])
}
