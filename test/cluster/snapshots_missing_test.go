package cluster_test

import (
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Whatever the storage loses, a replica saves it again after its next change, or in Close.
func TestLostBlobsAreSavedAgain(t *testing.T) {
	sim.Long(t)
	losses := map[string]string{"all": ".", "secret": "secret", "overrides": "-999-", "whole": `-000-\d+$`, "changes": `-000-\d+-`}
	ends := map[string]func(*sim.Cluster, *sim.Replica){
		"Close": func(s *sim.Cluster, r *sim.Replica) { s.Leave(r) },
		"crash": func(_ *sim.Cluster, r *sim.Replica) {
			r.MustTake(monthly, "the only change", 1)
			time.Sleep(30*time.Second + maxSaveDelay)
		},
	}
	for loss, pattern := range losses {
		for name, end := range ends {
			t.Run(loss+" before "+name, func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					m := &mount{disk: newDisk()}
					s.Leave(startSaved(s, m)) // so the secret is that of an earlier process
					r := startSaved(s, m)
					setup.Must(s, operator.Change(r.Node, bucket.MustRule("api", "1/day"), "2/day"))
					for _, key := range keysOf(4000) {
						r.MustTake(monthly, key, 1)
					}
					time.Sleep(maxSaveDelay)
					r.MustTake(monthly, "alice", 60)
					time.Sleep(maxSaveDelay)

					if m.lose(pattern) == 0 {
						s.Fatal("there is no such blob")
					}
					end(s, r)
					m.gone.Store(true)

					r = startSaved(s, m.disk)
					wantLeft(s, r, monthly, "key 0", 99)
					wantLeft(s, r, monthly, "alice", 40)
					if len(r.Overrides()) != 1 {
						s.Error("the override is lost")
					}
				})
			})
		}
	}
}

// The replica crashes before its check has noticed the loss. If it had saved a snapshot without its
// secret, the next one would refuse to start.
func TestNoSnapshotIsSavedWithoutItsSecret(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		m := &mount{disk: newDisk()}
		r := startSaved(s, m)
		for range 2 {
			time.Sleep(maxSaveDelay)
			m.lose("secret")
			r.MustTake(monthly, "alice", 30)
		}
		time.Sleep(maxSaveDelay)
		m.gone.Store(true)
		wantLeft(s, startSaved(s, m.disk), monthly, "alice", 40)
	})
}

func TestIdleCloseSavesALostSecret(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		d := newDisk()
		r := startSaved(s, d)
		r.MustTake(monthly, "alice", 60)
		time.Sleep(maxSaveDelay)
		d.lose("secret")
		s.Leave(r)
		wantLeft(s, startSaved(s, d), monthly, "alice", 40)
	})
}

// In a deploy, the next process starts before the idle one has put its lost secret back.
func TestFailedStartLeavesNoSecret(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		d := newDisk()
		r := startSaved(s, d)
		r.MustTake(monthly, "alice", 60)
		time.Sleep(maxSaveDelay)
		d.lose("secret")
		if next, err := cluster.Start(s.Context(), cluster.Config{Snapshots: d, Log: setup.Log(t)}); err == nil {
			_ = next.Close()
			s.Fatal("Start() without the secret succeeded, want an error")
		}
		s.Leave(r)
		wantLeft(s, startSaved(s, d), monthly, "alice", 40)
	})
}

// A second process finds an empty storage, and saves a new secret.
func TestReplacedSecretIsLogged(t *testing.T) {
	for name, charges := range map[string]int{"idle": 0, "busy": 3} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				d := newDisk()
				s.Leave(startSaved(s, d)) // taking over this secret is no error
				r := startSaved(s, d)
				r.MustTake(monthly, "alice", 60)
				time.Sleep(maxSaveDelay)
				d.lose(".")
				startSaved(s, d)
				for range charges {
					r.MustTake(monthly, "bob", 1)
					time.Sleep(maxSaveDelay)
				}
				s.Leave(r)
				const want = `ERROR msg="shoal-secret in the storage was replaced`
				if got := warnings(r); len(got) != 1 || !strings.Contains(got[0], want) {
					s.Errorf("warnings() = %q, want only %s", got, want)
				}
			})
		})
	}
}

// lose deletes the blobs whose names match a pattern, and returns their number.
func (d *disk) lose(pattern string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	lost, before := regexp.MustCompile(pattern), len(d.files)
	maps.DeleteFunc(d.files, func(name string, _ []byte) bool { return lost.MatchString(name) })
	return before - len(d.files)
}
