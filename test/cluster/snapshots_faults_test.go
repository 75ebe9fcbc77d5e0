package cluster_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// manyKeys is enough for snapshots of changes.
const manyKeys = 6000

// slowMount is a mount whose saves and deletions take time, and ignore their context as those of a
// cluster.Dir do.
type slowMount struct {
	mount
	delay atomic.Int64 // a time.Duration
}

func newSlowMount(d *disk, delay time.Duration) *slowMount {
	m := &slowMount{mount: mount{disk: d}}
	m.delay.Store(int64(delay))
	return m
}

func (m *slowMount) Save(ctx context.Context, name string, data []byte) error {
	time.Sleep(time.Duration(m.delay.Load()))
	return m.mount.Save(ctx, name, data)
}

func (m *slowMount) Delete(ctx context.Context, name string) error {
	time.Sleep(time.Duration(m.delay.Load()))
	return m.mount.Delete(ctx, name)
}

func chargeManyKeys(r *sim.Replica, rule *bucket.Rule) {
	for _, key := range keysOf(manyKeys) {
		r.MustTake(rule, key, 1)
	}
	time.Sleep(2 * maxSaveDelay)
}

// In a deploy, the new process has deleted the whole snapshots of the old one, which still gets a
// request.
func TestCloseNeedsNoEarlierSnapshot(t *testing.T) {
	sim.Long(t)
	for _, pause := range []time.Duration{0, 4 * time.Second} {
		t.Run(fmt.Sprint(pause), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				d := newDisk()
				old := startSaved(s, troubled{d, failing("list")}) // so no check finds the loss
				chargeManyKeys(old, monthly)
				next := startSaved(s, d)
				time.Sleep(3 * time.Minute)
				old.MustTake(monthly, "key 0", 50)
				time.Sleep(pause)
				s.Leave(old)
				s.Leave(next)
				wantLeft(s, startSaved(s, d), monthly, "key 0", 49)
			})
		})
	}
}

// Close may come during a save, or while old snapshots are being deleted.
func TestLeaverWithSlowVolumeLeavesNoSnapshots(t *testing.T) {
	sim.Long(t)
	for pause := time.Duration(0); pause < 3*time.Second; pause += 500 * time.Millisecond {
		t.Run(fmt.Sprint(pause), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				volume := newSlowMount(newDisk(), 700*time.Millisecond)
				stays, leaves := s.Start(1, saved(newDisk()))[0], s.Start(1, saved(volume))[0]
				s.Settle()
				chargeManyKeys(stays, monthly)
				for range 2 {
					time.Sleep(maxSaveDelay)
					for _, key := range keysOf(100) {
						stays.MustTake(monthly, key, 1)
					}
				}
				time.Sleep(pause)
				s.Leave(leaves)
				volume.gone.Store(true)
				if changes, whole := changesOn(volume.disk); len(changes)+len(whole) > 0 {
					t.Errorf("%d snapshots are left", len(changes)+len(whole))
				}
				time.Sleep(time.Second)
			})
		})
	}
}

func TestLeaverWarnsOfSnapshotsThatStay(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		volume := &mount{disk: newDisk()}
		s.Start(1, saved(newDisk()))
		leaves := s.Start(1, saved(volume))[0]
		s.Settle()
		time.Sleep(time.Minute)
		volume.gone.Store(true)
		s.Remove(leaves)
		_ = leaves.Close()
		if !leaves.Log.Has("old snapshots can't be deleted") {
			t.Errorf("the log has no warning that old snapshots can't be deleted:\n%s", leaves.Log)
		}
	})
}

func TestSnapshotsThatWereSavedTooLateAreDeleted(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		m := newSlowMount(newDisk(), 0)
		r := startSaved(s, m)
		for _, delay := range []time.Duration{11 * time.Second, 0} {
			m.delay.Store(int64(delay))
			for range 60 {
				r.MustTake(monthly, "alice", 1)
				r.MustReset(monthly, "alice")
				time.Sleep(time.Second)
			}
		}
		s.Leave(r)
		if _, whole := changesOn(m.disk); len(whole) != 1 {
			t.Errorf("%d whole snapshots are left", len(whole))
		}
	})
}

// The whole snapshot has a bucket whose limit has since become too short to be saved.
func TestBucketOfAFormerLimitIsNotRestored(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		long, short := bucket.MustRule("api", "quota = 100/23h"), bucket.MustRule("api", "quota = 100/second")
		m := &mount{disk: newDisk()}
		r := startSaved(s, m)
		r.MustTake(long, "alice", 100)
		chargeManyKeys(r, long)
		time.Sleep(time.Minute)
		r.MustTake(short, "alice", 1)
		r.MustReset(short, "alice")
		time.Sleep(maxSaveDelay)
		r.MustTake(long, "bob", 1) // so that a save is due
		time.Sleep(maxSaveDelay)
		m.gone.Store(true)
		wantLeft(s, startSaved(s, m.disk), long, "alice", 100)
	})
}

// volumes runs a cluster through random events, and knows what some keys have left.
type volumes struct {
	*sim.Cluster
	shared *disk // nil if each replica has its own
	mounts map[*sim.Replica]*slowMount
	parked []*disk // of replicas that have ended
	left   map[string]int64
	hosts  int
}

func (v *volumes) start() {
	d := v.shared
	switch {
	case d != nil:
	case len(v.parked) > 0:
		d, v.parked = v.parked[0], v.parked[1:]
	default:
		d = newDisk()
	}
	v.hosts++
	if len(v.Replicas) == 0 {
		v.Seeds = nil
	}
	v.Seeds = append(v.Seeds, v.Host(v.hosts).Addr()+sim.GossipPort)
	m := newSlowMount(d, v.Between(0, 300*time.Millisecond))
	r := v.StartOn(v.Host(v.hosts), saved(m))
	v.Add(r)
	v.mounts[r] = m
}

func (v *volumes) park(r *sim.Replica) {
	v.mounts[r].gone.Store(true)
	if v.shared == nil {
		v.parked = append(v.parked, v.mounts[r].disk)
	}
}

// use charges and resets keys for a few seconds.
func (v *volumes) use() {
	for range 60 {
		key := fmt.Sprint("key ", v.Random.IntN(len(v.left)))
		if v.Random.IntN(3) == 0 {
			v.Any().MustReset(monthly, key)
			v.left[key] = 100
		} else {
			v.left[key] -= v.Any().MustTake(monthly, key, 3).Receipt.Tokens()
		}
		time.Sleep(v.Between(0, 200*time.Millisecond))
	}
}

func (v *volumes) restartAll(kill bool) {
	var mounts []*mount
	all := slices.Clone(v.Replicas)
	for _, r := range all {
		mounts = append(mounts, &v.mounts[r].mount)
	}
	endAll(v.Cluster, mounts, kill)
	for _, r := range all {
		v.park(r)
	}
	for range max(len(all), len(v.parked)) {
		v.start()
	}
}

func (v *volumes) event() (name string) {
	r, n := v.Any(), v.Random.IntN(6)
	switch {
	case n == 0 && len(v.Replicas) > 1:
		v.Leave(r)
		v.park(r)
		return "a leave"
	case n == 1 && len(v.Replicas) > 2:
		time.Sleep(time.Second) // for the copies
		v.park(r)
		v.Kill(r)
		return "a crash"
	case n == 2:
		time.Sleep(maxSaveDelay)
		v.restartAll(true)
		return "a crash of all"
	case n == 3:
		v.restartAll(false)
		return "a restart of all"
	case n == 4 && len(v.Replicas) < 4:
		v.start()
		return "a join"
	}
	delay := v.mounts[r].delay.Swap(int64(v.Between(5*time.Second, 25*time.Second)))
	v.use()
	v.use()
	v.mounts[r].delay.Store(delay)
	time.Sleep(v.Between(30*time.Second, 150*time.Second))
	return "a slow storage"
}

// No order of events loses a charge or undoes a reset.
func TestSnapshotsUnderRandomEvents(t *testing.T) {
	sim.Long(t)
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Random = rand.New(rand.NewPCG(seed, 1))
				v := &volumes{Cluster: s, mounts: map[*sim.Replica]*slowMount{}, left: map[string]int64{}}
				if seed%2 == 0 {
					v.shared = newDisk()
				}
				v.start()
				s.Settle()
				chargeManyKeys(s.Any(), monthly)
				for _, key := range keysOf(100) {
					v.left[key] = 99
				}
				v.start()
				v.start()
				s.Settle()
				var events []string
				for range 10 {
					v.use()
					events = append(events, v.event())
					s.Settle()
					time.Sleep(maxSaveDelay)
					for key, want := range v.left {
						if left := s.Any().Left(monthly, key); left != want {
							s.Fatalf("after %q, %s has %d tokens left, want %d", events, key, left, want)
						}
					}
				}
				endAll(s, nil, false)
			})
		})
	}
}

// clone returns the disk as a crash of all processes would leave it.
func (d *disk) clone() *disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &disk{files: maps.Clone(d.files)}
}

// An idle process takes the snapshots of a busy one for orphans, as a replica beyond a split does.
func TestSecondProcessDeletesNothingThatACrashNeeds(t *testing.T) {
	sim.Long(t)
	const deletion = 120 // seconds after the start of the idle process
	for name, charges := range map[string][]int{"a change before": {deletion - 30}, "a change afterwards": {deletion + 5}} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				d := newDisk()
				busy := startSaved(s, d)
				chargeManyKeys(busy, monthly)
				startSaved(s, d)
				want := int64(99)
				for second := range deletion + 12 {
					if slices.Contains(charges, second) {
						busy.MustTake(monthly, "key 0", 1)
					}
					if slices.Contains(charges, second-int(maxSaveDelay.Seconds())) {
						want--
					}
					if second >= deletion {
						restored := startSaved(s, d.clone())
						if left := restored.Left(monthly, "key 0"); left > want {
							t.Errorf("a crash in second %d leaves %d tokens, want %d", second, left, want)
						}
						s.Leave(restored)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

// One side of a split looks for orphans once a minute, and finds the snapshots of the other side.
// All replicas crash just after such a scan.
func TestSplitWithOneStorageLosesNoChanges(t *testing.T) {
	sim.Long(t)
	for _, scanAt := range []time.Duration{2 * time.Minute, 3 * time.Minute, 4 * time.Minute} {
		t.Run(scanAt.String(), func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				v := &volumes{Cluster: s, shared: newDisk(), mounts: map[*sim.Replica]*slowMount{}}
				v.start()
				s.Settle()
				chargeManyKeys(s.Any(), monthly)
				v.start()
				crash := time.Now().Add(scanAt + 1500*time.Millisecond)
				s.Settle()
				time.Sleep(maxSaveDelay)
				s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:]))
				time.Sleep(time.Until(crash) - 30*time.Second)
				for _, key := range keysOf(20) {
					s.Replicas[0].MustTake(monthly, key, 1)
				}
				time.Sleep(time.Until(crash))
				v.restartAll(true)
				s.Net.HealAll()
				s.Settle()
				for _, key := range keysOf(20) {
					wantLeft(s, s.Any(), monthly, key, 98)
				}
				endAll(s, nil, false)
			})
		})
	}
}

// Damaged changes cost only the changes, and a damaged part of a whole snapshot only its keys.
func TestDamagedSnapshotOfASeries(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		d := newDisk()
		r := startSaved(s, d)
		keys := keysOf(100_000) // enough for several parts
		for _, some := range [][]string{keys, keys[:100]} {
			for _, key := range some {
				r.MustTake(monthly, key, 1)
			}
			time.Sleep(2 * maxSaveDelay)
		}
		changes, _ := changesOn(d)
		firstPart := changes[0][:strings.LastIndex(changes[0], "-")]
		for name, want := range map[string][]int64{changes[0]: {99}, firstPart: {98, 100}} {
			damaged := d.clone()
			damaged.files[name] = damaged.files[name][:100]
			restored := startSaved(s, damaged)
			left := map[int64]int{}
			for _, key := range keys[:100] {
				left[restored.Left(monthly, key)]++
			}
			if m := restored.Metrics().Snapshots; m.Unusable != 1 || !slices.Equal(slices.Sorted(maps.Keys(left)), want) {
				t.Errorf("%s: %+v; keys by the tokens left: %v", name, m, left)
			}
		}
	})
}
