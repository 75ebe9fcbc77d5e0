package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"
)

// Restore loads all snapshots. An error is only logged, because the service must start, and Run tries again.
// Call Restore before the replica owns a partition.
func (s *Saver) Restore(ctx context.Context) {
	err := s.loadOthers(ctx)
	if err == nil && len(s.listed) == 0 {
		s.Log.Info("the storage has no snapshots, so this replica restores no limits")
	}
	s.retire(func(snapshotName) bool { return true })
	s.report(ctx, cmp.Or(err, s.delete(ctx, &s.former)))
}

// retire marks chosen snapshots of other processes for deletion, unless an owner needs them.
func (s *Saver) retire(isChosen func(snapshotName) bool) {
	s.restored = slices.DeleteFunc(s.restored, func(n snapshotName) bool {
		retires := isChosen(n) && !s.Buckets.Needs(n.String())
		if retires {
			s.former = append(s.former, n.String())
		}
		return retires
	})
}

// loadOthers restores the snapshots of other processes, each once. After an error, the next call does the rest.
func (s *Saver) loadOthers(ctx context.Context) error {
	if s.cipher == nil {
		key, err := call(ctx, s, s.Key)
		if err != nil {
			return err
		}
		s.cipher = newCipher(key)
	}
	if !s.isListed {
		all, err := call(ctx, s, s.Storage.List)
		if err != nil {
			return err
		}
		s.findUnread(all)
	}
	return s.loadUnread(ctx)
}

// findUnread finds new snapshots of other processes among all blobs. The latest snapshot of each replica comes first.
func (s *Saver) findUnread(all []string) {
	var names []snapshotName
	for _, text := range all {
		if n, ok := parseName(text); ok && n.self != s.Self {
			names = append(names, n)
			if !slices.Contains(s.listed, n) {
				s.unread = append(s.unread, n)
			}
		}
	}
	s.listed, s.isListed = names, true
	slices.SortFunc(s.unread, func(a, b snapshotName) int {
		return cmp.Or(cmp.Compare(b.number, a.number), cmp.Compare(a.self, b.self))
	})
}

// loadUnread returns the first error of the Storage.
func (s *Saver) loadUnread(ctx context.Context) (first error) {
	names, before := s.unread, len(s.restored)
	s.unread = nil
	var unusable []error
	for some := range slices.Chunk(names, loadsAtOnce) {
		results := s.load(ctx, some)
		for i, n := range some {
			switch l := &results[i]; {
			case l.err != nil:
				s.unread, first = append(s.unread, n), cmp.Or(first, l.err)
			case l.value != nil:
				if err := s.restore(n, *l.value); err != nil {
					unusable = append(unusable, fmt.Errorf("%s: %w", n, err))
				}
			}
		}
	}
	if len(unusable) > 0 {
		s.unusable.Add(int64(len(unusable)))
		s.Log.Warn("snapshots can't be restored, so some limits start with full buckets. Delete the files, or give the replica their secret and cluster name", "snapshots", len(unusable), "first", unusable[0])
	}
	if len(s.restored) > before {
		s.tidy = time.After(restoredTime)
		s.Log.Info("restored limits from snapshots", "snapshots", len(s.restored)-before)
	}
	return first
}

// loadsAtOnce is the number of snapshots that are loaded at the same time. An object storage may need 100 ms for
// each.
const loadsAtOnce = 8

// load loads some snapshots at the same time. A value is nil if the snapshot has a successor meanwhile.
func (s *Saver) load(ctx context.Context, names []snapshotName) []result[*[]byte] {
	all := make([]result[*[]byte], len(names))
	var calls sync.WaitGroup
	for i, n := range names {
		load := func(ctx context.Context) (*[]byte, error) {
			data, err := s.Storage.Load(ctx, n.String())
			if errors.Is(err, fs.ErrNotExist) {
				return nil, nil
			}
			return &data, err
		}
		calls.Go(func() { all[i].value, all[i].err = call(ctx, s, load) })
	}
	calls.Wait()
	return all
}

func (s *Saver) restore(n snapshotName, data []byte) error {
	text, saved, err := open(s.cipher, data)
	if err != nil {
		return err
	}
	if n.group == settingsGroup {
		s.merged = append(s.merged, n.String())
		_, err := s.Settings.Merge(text)
		return err
	}
	// Only the wall clock knows how long all replicas were away. If the clock went backwards, no token
	// comes back.
	if err := s.Buckets.Restore(n.String(), text, max(0, s.Clock.Wall().Sub(saved))); err != nil {
		return err
	}
	s.restored = append(s.restored, n)
	return nil
}

// secretName is the name of the blob with the secret of standalone replicas.
const secretName = "shoal-secret"

// Secret returns the secret that all processes with this Storage share. The first process saves its own.
// Secret never replaces a secret that can't be read: all snapshots would be lost with the former secret.
func Secret(ctx context.Context, storage Storage, own []byte) ([]byte, error) {
	secret, err := storage.Load(ctx, secretName)
	if isMissing := errors.Is(err, fs.ErrNotExist) || err == nil && len(secret) == 0; !isMissing {
		return secret, err
	}
	if ctx.Err() != nil { // the answer is late, and another process may have saved since
		return nil, ctx.Err()
	}
	if err := storage.Save(ctx, secretName, own); err != nil {
		return nil, err
	}
	return storage.Load(ctx, secretName) // another process may have saved at the same time
}
