package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// changesOn returns the names of the snapshots of changes, and those of the whole ones.
func changesOn(d *disk) (changes, whole []string) {
	names, _ := d.List(context.Background())
	for _, name := range names {
		switch strings.Count(name, "-") {
		case 4:
			changes = append(changes, name)
		case 3:
			whole = append(whole, name)
		}
	}
	return changes, whole
}

// With many quotas and ten requests a second, few bytes are written. A crash loses only the last
// seconds.
func TestWritesFollowTheChanges(t *testing.T) {
	size.Nightly(t)
	const keys, minutes = 1_000_000, 30
	sim.Run(t, func(s *sim.Cluster) {
		m, rule := &mount{disk: newDisk()}, bucket.MustRule("quota", "100/day fixed")
		r := startSaved(s, m)
		for i := range keys {
			r.MustTake(rule, fmt.Sprint(i), 1)
		}
		time.Sleep(maxSaveDelay)
		before, used := r.Metrics().Snapshots.SavedBytes, map[string]int64{}
		for range minutes * 600 {
			key := fmt.Sprint(s.Random.IntN(keys))
			used[key] += r.MustTake(rule, key, 1).Receipt.Tokens()
			time.Sleep(100 * time.Millisecond)
		}
		perMinute := (r.Metrics().Snapshots.SavedBytes - before) / minutes
		t.Logf("%.1f MB a minute; all buckets take %.1f MB", float64(perMinute)/1e6, float64(before)/1e6)
		if perMinute > 10e6 {
			t.Fail()
		}
		time.Sleep(maxSaveDelay)
		m.gone.Store(true)
		r = startSaved(s, m.disk)
		for key, tokens := range used {
			if left := r.Left(rule, key); left != 99-tokens {
				s.Fatalf("key %s has %d tokens left after %d requests", key, left, tokens+1)
			}
		}
		if buckets := r.Metrics().Buckets.Buckets; buckets != keys {
			t.Errorf("%d buckets are restored", buckets)
		}
	})
}

// Every kind of change is restored from a snapshot of changes, with the right times.
func TestChangesOutliveACrashOfAll(t *testing.T) {
	sim.Long(t)
	for _, algorithm := range []string{"", " fixed", " sliding", " log"} {
		t.Run(algorithm, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				shared, rule, keys := newDisk(), bucket.MustRule("api", "20/hour"+algorithm), keysOf(8000)
				mounts := []*mount{{disk: shared}, {disk: shared}}
				s.Start(1, saved(mounts[0]))
				s.Start(1, saved(mounts[1]))
				s.Settle()
				var receipts []bucket.Receipt
				for _, key := range keys {
					receipts = append(receipts, s.Replicas[0].MustTake(rule, key, 10).Receipt)
				}
				time.Sleep(4 * time.Minute)
				changes := []func(i int){
					func(i int) { s.Any().MustTake(rule, keys[i], 5) },
					func(i int) { s.Any().MustReset(rule, keys[i]) },
					func(i int) { s.Replicas[0].MustRefund(receipts[i]) },
					func(i int) { _ = s.Any().Block(s.Context(), rule, keys[i], time.Hour) },
				}
				for i := range 40 {
					changes[i%len(changes)](i)
					time.Sleep(time.Second / 8) // all within one series
				}
				time.Sleep(maxSaveDelay)
				if changes, _ := changesOn(shared); len(changes) < len(mounts) {
					s.Fatalf("only %d snapshots have changes", len(changes))
				}
				var want []bucket.Decision
				peek := func(key string) bucket.Decision { d, _ := s.Any().Peek(s.Context(), rule, key, 0); return d }
				for _, key := range keys[:100] {
					want = append(want, peek(key))
				}
				peeked := time.Now()
				endAll(s, mounts, true)
				s.Seeds = []string{s.Host(3).Addr() + sim.GossipPort}
				s.Start(3, saved(shared))
				s.Settle()
				for i, key := range keys[:100] {
					got := peek(key)
					shift := got.ResetAfter + time.Since(peeked) - want[i].ResetAfter
					if got.Remaining != want[i].Remaining || got.Remaining < 20 && shift.Abs() > time.Second {
						t.Errorf("%s: %+v, and before the crash %+v", key, got, want[i])
					}
				}
			})
		})
	}
}

// Somebody has deleted the whole snapshots of a running replica. Its next change brings them back.
func TestMissingWholeSnapshotIsSavedAgain(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		m := &mount{disk: newDisk()}
		r := startSaved(s, m)
		for _, key := range keysOf(8000) {
			r.MustTake(monthly, key, 1)
		}
		time.Sleep(time.Minute)
		_, whole := changesOn(m.disk)
		for _, name := range whole {
			_ = m.Delete(s.Context(), name)
		}
		r.MustTake(monthly, "key 0", 1)
		time.Sleep(2 * maxSaveDelay)
		m.gone.Store(true)
		wantLeft(s, startSaved(s, m.disk), monthly, "key 0", 98)
	})
}

// A cluster with a volume for each replica scales down. The parked volumes have no buckets, which
// could undo resets.
func TestLeaverLeavesNoSnapshots(t *testing.T) {
	sim.Long(t)
	for name, hasRestarted := range map[string]bool{"old replicas": false, "just after a restart": true} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				disks := []*disk{newDisk(), newDisk(), newDisk(), newDisk()}
				startAll := func() {
					for _, d := range disks {
						s.Start(1, saved(d))
					}
					s.Settle()
				}
				startAll()
				for range 3 {
					for _, key := range keysOf(200) {
						s.Any().MustTake(monthly, key, 10)
					}
					time.Sleep(maxSaveDelay)
				}
				if hasRestarted {
					endAll(s, nil, false)
					startAll()
				}
				for i := 3; i >= 2; i-- {
					s.Leave(s.Replicas[i])
					if changes, whole := changesOn(disks[i]); len(changes)+len(whole) > 0 {
						t.Errorf("replica %d has left %q", i+1, append(changes, whole...))
					}
				}
				endAll(s, nil, false)
				disks = disks[:2]
				startAll()
				for _, key := range keysOf(200) {
					wantLeft(s, s.Any(), monthly, key, 70)
				}
			})
		})
	}
}

// Three replicas get 50 requests a second. Each makes about one write in 3 s, and later deletes it.
func TestFewCallsOfTheStorage(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		var mu sync.Mutex
		calls, keys := map[string]int{}, keysOf(10_000)
		counted := troubled{newDisk(), func(_ context.Context, method, _ string) error {
			mu.Lock()
			defer mu.Unlock()
			calls[method]++
			return nil
		}}
		s.Start(1, saved(counted))
		s.Settle()
		takeEach(s, keys, 1)
		s.Start(2, saved(counted))
		s.Settle()
		time.Sleep(maxSaveDelay)

		mu.Lock()
		clear(calls)
		mu.Unlock()
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second / 50) {
			s.Any().MustTake(monthly, keys[s.Random.IntN(len(keys))], 1)
		}
		mu.Lock()
		defer mu.Unlock()
		t.Log("calls in a minute:", calls)
		for method, most := range map[string]int{"save": 63, "delete": 66, "list": 9, "load": 0} {
			if calls[method] > most {
				t.Errorf("%s: %d calls, want at most %d", method, calls[method], most)
			}
		}
	})
}
