package cluster_test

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

	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// maxSaveDelay is the time within which a change is in a snapshot.
const maxSaveDelay = 5 * time.Second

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
func saved(storage cluster.Storage) sim.Option {
	return func(c *cluster.Config) { c.Snapshots = storage }
}

var monthly = bucket.MustRule("monthly", "100/720h fixed")

// startSaved starts a standalone replica with a disk.
func startSaved(s *sim.Cluster, storage cluster.Storage) *sim.Replica {
	return s.StartOn(s.Net.Host("10.0.1.1"), func(c *cluster.Config) {
		*c = cluster.Config{Snapshots: storage, Log: c.Log}
	})
}

func wantLeft(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string, want int64) {
	s.Helper()
	if left := r.Left(rule, key); left != want {
		s.Errorf("%s: %d tokens left, want %d", key, left, want)
	}
}

func TestStandaloneReplicaKeepsQuotas(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		dir := cluster.Dir(t.TempDir())
		r := startSaved(s, dir)
		r.MustTake(monthly, "alice", 60)
		r.MustTake(monthly, "bob", 60)
		r.MustReset(monthly, "bob")
		setup.Must(t, r.Block(s.Context(), monthly, "carol", time.Hour))
		for range 3 {
			s.Leave(r)
			time.Sleep(time.Minute)
			r = startSaved(s, dir)
			wantLeft(s, r, monthly, "alice", 40)
			wantLeft(s, r, monthly, "bob", 100)
		}
		if d := r.MustTake(monthly, "carol", 1); d.Allowed || d.RetryAfter > 57*time.Minute {
			t.Errorf("Take(blocked key) = %+v, want denied with a RetryAfter of at most 57m", d)
		}
		time.Sleep(31 * 24 * time.Hour)
		wantLeft(s, r, monthly, "alice", 100)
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
func endAll(s *sim.Cluster, mounts []*mount, kill bool) {
	var ends sync.WaitGroup
	for i, r := range slices.Clone(s.Replicas) {
		if kill {
			mounts[i].gone.Store(true)
			s.Kill(r)
			continue
		}
		s.Remove(r)
		ends.Go(func() { _ = r.Close() }) // no replica can take the partitions
	}
	ends.Wait()
	time.Sleep(20 * time.Second)
}

func TestQuotasOutliveRestartOfAll(t *testing.T) {
	sim.Long(t)
	for _, kill := range []bool{false, true} {
		t.Run(fmt.Sprint("kill ", kill), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				shared, keys := newDisk(), keysOf(40)
				for i, n := range []int{3, 5, 1} {
					var mounts []*mount
					for range n {
						mounts = append(mounts, &mount{disk: shared})
						s.Start(1, saved(mounts[len(mounts)-1]))
					}
					s.Settle()
					for _, key := range keys {
						wantLeft(s, s.Any(), monthly, key, 100-int64(i)*10)
						s.Any().MustTake(monthly, key, 60)
						s.Any().MustReset(monthly, key)
						s.Any().MustTake(monthly, key, int64(i+1)*10)
					}
					if kill {
						time.Sleep(maxSaveDelay)
					}
					endAll(s, mounts, kill)
				}
				if files := len(shared.files); files > 200 {
					t.Errorf("%d files are left", files)
				}
			})
		})
	}
}

// Pods of a StatefulSet start in order: the next starts when the last is ready. So the first owns
// all partitions for a while, and knows only its own snapshots.
func TestEachReplicaHasADisk(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		disks, keys := []*disk{newDisk(), newDisk(), newDisk()}, keysOf(40)
		for run, atOnce := range []bool{true, false, false} {
			s.Started = 0
			for _, d := range disks {
				s.Start(1, saved(d))
				if !atOnce {
					s.Settle()
				}
			}
			s.Settle()
			for _, key := range keys {
				wantLeft(s, s.Any(), monthly, key, 100-int64(run)*10)
				s.Any().MustTake(monthly, key, 60)
				s.Any().MustReset(monthly, key)
				s.Any().MustTake(monthly, key, int64(run+1)*10)
			}
			endAll(s, nil, false)
		}
	})
}

// A deploy may start the new process before the old process ends.
func TestTwoStandaloneProcessesWithOneDir(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		dir := cluster.Dir(t.TempDir())
		former := startSaved(s, dir)
		former.MustTake(monthly, "alice", 20)
		time.Sleep(maxSaveDelay)

		next := startSaved(s, dir)
		wantLeft(s, next, monthly, "alice", 80)
		former.MustTake(monthly, "alice", 20)
		former.MustTake(monthly, "bob", 50)
		s.Leave(former)
		next.MustTake(monthly, "alice", 10)
		time.Sleep(maxSaveDelay)
		wantLeft(s, next, monthly, "alice", 60)
		wantLeft(s, next, monthly, "bob", 50)

		s.Leave(next)
		next = startSaved(s, dir)
		wantLeft(s, next, monthly, "alice", 60)
		wantLeft(s, next, monthly, "bob", 50)
	})
}

func TestSnapshotsInRollingRestart(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		shared := newDisk()
		s.Start(3, saved(shared))
		s.Settle()
		s.Any().MustTake(monthly, "alice", 60)
		s.Any().MustTake(monthly, "bob", 60)
		time.Sleep(maxSaveDelay)
		for i := range 4 {
			r := s.Replicas[0]
			if i%2 == 0 {
				s.Leave(r)
			} else {
				s.Kill(r)
				time.Sleep(sim.SettlePeriod)
			}
			s.Any().MustReset(monthly, "bob")
			s.Start(1, saved(shared))
			s.Settle()
			time.Sleep(maxSaveDelay)
			for _, r := range s.Replicas {
				wantLeft(s, r, monthly, "alice", 40)
				wantLeft(s, r, monthly, "bob", 100)
			}
		}
	})
}

func TestOverridesOutliveRestartOfAll(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		shared := newDisk()
		s.Start(3, saved(shared))
		s.Settle()
		setup.Must(t, operator.Change(s.Any().Node, nil, "mode off"))
		time.Sleep(maxSaveDelay)
		for range 3 {
			endAll(s, nil, false)
			s.Start(1, saved(shared))
			s.Start(1, saved(shared))
			s.Settle()
			for _, r := range s.Replicas {
				if len(r.Overrides()) != 1 {
					t.Errorf("%s: Overrides() = %+v, want one", r.Name(), r.Overrides())
				}
			}
		}
	})
}
