package test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// saveTime is the time within which a change is in a snapshot.
const saveTime = 5 * time.Second

// disk is a cluster.Storage in memory.
type disk struct {
	mu    sync.Mutex
	files map[string][]byte
}

func newDisk() *disk { return &disk{files: map[string][]byte{}} }

func (d *disk) Save(_ context.Context, name string, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] != nil && name != "shoal-secret" {
		return fmt.Errorf("%s exists", name)
	}
	d.files[name] = slices.Clone(data)
	return nil
}

func (d *disk) Load(_ context.Context, name string) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if data, ok := d.files[name]; ok {
		return slices.Clone(data), nil
	}
	return nil, fs.ErrNotExist
}

func (d *disk) List(context.Context) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.files)), nil
}

func (d *disk) Delete(_ context.Context, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, name)
	return nil
}

// mount is one process's access to a disk. A killed process saves nothing.
type mount struct {
	*disk
	gone atomic.Bool
}

var errGone = errors.New("the disk is gone")

func (m *mount) Save(ctx context.Context, name string, data []byte) error {
	if m.gone.Load() {
		return errGone
	}
	return m.disk.Save(ctx, name, data)
}

func (m *mount) Load(ctx context.Context, name string) ([]byte, error) {
	if m.gone.Load() {
		return nil, errGone
	}
	return m.disk.Load(ctx, name)
}

func (m *mount) List(ctx context.Context) ([]string, error) {
	if m.gone.Load() {
		return nil, errGone
	}
	return m.disk.List(ctx)
}

func (m *mount) Delete(ctx context.Context, name string) error {
	if m.gone.Load() {
		return errGone
	}
	return m.disk.Delete(ctx, name)
}

// saved makes a replica save to a disk.
func saved(storage cluster.Storage) option {
	return func(c *cluster.Config) { c.Snapshots = storage }
}

var monthly = bucket.MustRule("monthly", "100/720h fixed")

// startSaved starts a standalone replica with a disk.
func (s *sim) startSaved(storage cluster.Storage) *replica {
	return s.startOn(s.net.Host("10.0.1.1"), func(c *cluster.Config) {
		*c = cluster.Config{Snapshots: storage, Log: c.Log}
	})
}

func (s *sim) wantLeft(r *replica, rule *bucket.Rule, key string, want int64) {
	s.Helper()
	if left := r.left(rule, key); left != want {
		s.Errorf("%s: %d tokens left, want %d", key, left, want)
	}
}

func TestStandaloneReplicaKeepsQuotas(t *testing.T) {
	simulate(t, func(s *sim) {
		folder := cluster.Folder(t.TempDir())
		r := s.startSaved(folder)
		r.take(monthly, "alice", 60)
		r.take(monthly, "bob", 60)
		r.reset(monthly, "bob")
		if err := r.Block(s.Context(), monthly, "carol", time.Hour); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			s.leave(r)
			time.Sleep(time.Minute)
			r = s.startSaved(folder)
			s.wantLeft(r, monthly, "alice", 40)
			s.wantLeft(r, monthly, "bob", 100)
		}
		if d := r.take(monthly, "carol", 1); d.Allowed || d.RetryAfter > 57*time.Minute {
			t.Errorf("a blocked key: %+v", d)
		}
		time.Sleep(31 * 24 * time.Hour)
		s.wantLeft(r, monthly, "alice", 100)
	})
}

// keysOf returns n keys.
func keysOf(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("key ", i))
	}
	return keys
}

// endAll ends all replicas at once: gracefully, or like kill -9.
func (s *sim) endAll(mounts []*mount, kill bool) {
	var ends sync.WaitGroup
	for i, r := range slices.Clone(s.replicas) {
		if kill {
			mounts[i].gone.Store(true)
			s.kill(r)
			continue
		}
		s.remove(r)
		ends.Go(func() { _ = r.Close(context.Background()) }) // no replica can take the partitions
	}
	ends.Wait()
	time.Sleep(20 * time.Second)
}

func TestQuotasOutliveRestartOfAll(t *testing.T) {
	for _, kill := range []bool{false, true} {
		t.Run(fmt.Sprint("kill ", kill), func(t *testing.T) {
			simulate(t, func(s *sim) {
				shared, keys := newDisk(), keysOf(40)
				for i, n := range []int{3, 5, 1} {
					var mounts []*mount
					for range n {
						mounts = append(mounts, &mount{disk: shared})
						s.start(1, saved(mounts[len(mounts)-1]))
					}
					s.settle()
					for _, key := range keys {
						s.wantLeft(s.any(), monthly, key, 100-int64(i)*10)
						s.any().take(monthly, key, 60)
						s.any().reset(monthly, key)
						s.any().take(monthly, key, int64(i+1)*10)
					}
					if kill {
						time.Sleep(saveTime)
					}
					s.endAll(mounts, kill)
				}
				if files := len(shared.files); files > 200 {
					t.Errorf("%d files are left", files)
				}
			})
		})
	}
}

// Pods of a StatefulSet start in order: the next starts when the last is ready. So the first owns all
// partitions for a while, and knows only its own snapshots.
func TestEachReplicaHasADisk(t *testing.T) {
	simulate(t, func(s *sim) {
		disks, keys := []*disk{newDisk(), newDisk(), newDisk()}, keysOf(40)
		for run, atOnce := range []bool{true, false, false} {
			s.started = 0
			for _, d := range disks {
				s.start(1, saved(d))
				if !atOnce {
					s.settle()
				}
			}
			s.settle()
			for _, key := range keys {
				s.wantLeft(s.any(), monthly, key, 100-int64(run)*10)
				s.any().take(monthly, key, 60)
				s.any().reset(monthly, key)
				s.any().take(monthly, key, int64(run+1)*10)
			}
			s.endAll(nil, false)
		}
	})
}

// A deploy may start the new process before the old process ends.
func TestTwoStandaloneProcessesWithOneFolder(t *testing.T) {
	simulate(t, func(s *sim) {
		folder := cluster.Folder(t.TempDir())
		former := s.startSaved(folder)
		former.take(monthly, "alice", 20)
		time.Sleep(saveTime)

		next := s.startSaved(folder)
		s.wantLeft(next, monthly, "alice", 80)
		former.take(monthly, "alice", 20)
		former.take(monthly, "bob", 50)
		s.leave(former)
		next.take(monthly, "alice", 10)
		time.Sleep(saveTime)
		s.wantLeft(next, monthly, "alice", 60)
		s.wantLeft(next, monthly, "bob", 50)

		s.leave(next)
		next = s.startSaved(folder)
		s.wantLeft(next, monthly, "alice", 60)
		s.wantLeft(next, monthly, "bob", 50)
	})
}

func TestSnapshotsInRollingRestart(t *testing.T) {
	simulate(t, func(s *sim) {
		shared := newDisk()
		s.start(3, saved(shared))
		s.settle()
		s.any().take(monthly, "alice", 60)
		s.any().take(monthly, "bob", 60)
		time.Sleep(saveTime)
		for i := range 4 {
			r := s.replicas[0]
			if i%2 == 0 {
				s.leave(r)
			} else {
				s.kill(r)
				time.Sleep(settleTime)
			}
			s.any().reset(monthly, "bob")
			s.start(1, saved(shared))
			s.settle()
			time.Sleep(saveTime)
			for _, r := range s.replicas {
				s.wantLeft(r, monthly, "alice", 40)
				s.wantLeft(r, monthly, "bob", 100)
			}
		}
	})
}

func TestSettingsOutliveRestartOfAll(t *testing.T) {
	simulate(t, func(s *sim) {
		shared := newDisk()
		s.start(3, saved(shared))
		s.settle()
		if err := s.any().SetMode(nil, bucket.Off, "test"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(saveTime)
		for range 3 {
			s.endAll(nil, false)
			s.start(1, saved(shared))
			s.start(1, saved(shared))
			s.settle()
			for _, r := range s.replicas {
				if len(r.Settings()) != 1 {
					t.Errorf("%s has the settings %+v", r.Name(), r.Settings())
				}
			}
		}
	})
}
