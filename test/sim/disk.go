package sim

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// disk keeps snapshots in memory.
type disk struct {
	mu          sync.Mutex
	files       map[string][]byte
	foreign     map[string]bool // the files that no replica has written
	undeletable string
}

func newDisk() *disk { return &disk{files: map[string][]byte{}, foreign: map[string]bool{}} }

// storageTrouble is what is wrong with all disks.
type storageTrouble struct {
	delay   atomic.Int64 // of each call
	failing atomic.Bool
	hanging atomic.Pointer[chan struct{}] // closed at the end; until then calls ignore their context, as on a network drive
}

// mount is the access of one process to a disk. It implements cluster.Storage.
type mount struct {
	disk    *disk
	trouble *storageTrouble
	dead    atomic.Bool // a killed process saves nothing

	saves, reads, deletions atomic.Int64 // that haven't returned
}

// newPrivateMount returns an empty disk that no event touches.
func newPrivateMount() *mount { return &mount{disk: newDisk(), trouble: new(storageTrouble)} }

var errStorage = errors.New("the storage has failed")

// access calls f with the files, unless the storage fails or takes too long. It counts as one of
// calls.
func (m *mount) access(ctx context.Context, calls *atomic.Int64, f func(files map[string][]byte)) error {
	calls.Add(1)
	defer calls.Add(-1)
	if end := m.trouble.hanging.Load(); end != nil {
		<-*end
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Duration(m.trouble.delay.Load())):
	}
	if m.dead.Load() || m.trouble.failing.Load() {
		return errStorage
	}
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	f(m.disk.files)
	return nil
}

func (m *mount) Save(ctx context.Context, name string, data []byte) error {
	return m.access(ctx, &m.saves, func(files map[string][]byte) { files[name] = slices.Clone(data) })
}

func (m *mount) Load(ctx context.Context, name string) (data []byte, err error) {
	err = m.access(ctx, &m.reads, func(files map[string][]byte) { data = slices.Clone(files[name]) })
	if err == nil && data == nil {
		return nil, fs.ErrNotExist
	}
	return data, err
}

func (m *mount) List(ctx context.Context) (names []string, err error) {
	err = m.access(ctx, &m.reads, func(files map[string][]byte) { names = slices.Collect(maps.Keys(files)) })
	return names, err
}

func (m *mount) Delete(ctx context.Context, name string) error {
	isRefused := false
	err := m.access(ctx, &m.deletions, func(files map[string][]byte) {
		isRefused = name == m.disk.undeletable
		if !isRefused {
			delete(files, name)
		}
	})
	if isRefused {
		return fs.ErrPermission
	}
	return err
}

// mostVersions returns the snapshot with the most files on the disk. Their names differ in the last
// numbers.
func (m *mount) mostVersions() (snapshot string, count int) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	counts := map[string]int{}
	for name := range m.disk.files {
		if m.disk.foreign[name] {
			continue
		}
		prefix := name[:min(len(name), len("shoal-0123456789abcdef-000"))]
		counts[prefix]++
		if counts[prefix] > count {
			snapshot, count = prefix, counts[prefix]
		}
	}
	return snapshot, count
}
