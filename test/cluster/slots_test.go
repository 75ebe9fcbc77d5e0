package cluster_test

import (
	"errors"
	"fmt"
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

// acquire acquires as many slots as there are, by all replicas in turn.
func acquire(s *sim.Cluster, rule *bucket.Rule, key string) (releases []func()) {
	s.Helper()
	for i := 0; ; i++ {
		release, d, err := s.Replicas[i%len(s.Replicas)].Acquire(s.Context(), rule, key)
		if err != nil || d.Degraded {
			s.Errorf("Acquire(%q) = %+v, %v; want the owner's decision", key, d, err)
		}
		if !d.Allowed {
			return releases
		}
		releases = append(releases, release)
	}
}

// The slots of running requests stay taken while the members change. The slots of a replica that
// has ended are free after some seconds.
func TestSlotsOutliveTheirOwner(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		name   string
		change func(s *sim.Cluster)
		free   int // of 6 slots, which three replicas have taken in turn
	}{
		{"join", func(s *sim.Cluster) { s.Join() }, 0},
		{"leave", func(s *sim.Cluster) { s.Leave(s.Replicas[0]) }, 2},
		{"kill", func(s *sim.Cluster) { s.Kill(s.Replicas[0]) }, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule := bucket.MustRule("slow", "6 concurrent")
				keys := map[string][]func(){}
				for i := range 12 {
					key := fmt.Sprint("user ", i)
					if keys[key] = acquire(s, rule, key); len(keys[key]) != 6 {
						t.Errorf("%s acquired %d slots, want 6", key, len(keys[key]))
					}
				}
				time.Sleep(time.Second)
				tt.change(s)
				s.Settle()
				time.Sleep(4 * time.Second)
				for key, releases := range keys {
					if free := len(acquire(s, rule, key)); free != tt.free {
						t.Errorf("%s has %d free slots, want %d", key, free, tt.free)
					}
					releases[1]()
					releases[1]()
					if free := len(acquire(s, rule, key)); free != 1 {
						t.Errorf("%s has %d free slots after the end of a request", key, free)
					}
				}
			})
		})
	}
}

// A new owner must not grant a worker's slot before that worker's next renewal. That time is short,
// so the test asks often, and lets the owner crash at several times between two renewals.
func TestNewOwnerKnowsTheSlotsOfWorkers(t *testing.T) {
	sim.Long(t)
	for wait := time.Duration(0); wait < time.Second; wait += 340 * time.Millisecond {
		t.Run(wait.String(), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				owner, rival := s.Replicas[0], s.Replicas[1]
				worker := s.Start(1, asksOnly)[0]
				time.Sleep(3 * time.Second)
				rule := bucket.MustRule("job", "1 concurrent")
				key := owner.KeyOf(rule, 0)
				if _, d, err := worker.Acquire(s.Context(), rule, key); err != nil || !d.Allowed {
					s.Fatalf("the worker has no slot: %+v, %v", d, err)
				}
				time.Sleep(wait)
				s.Kill(owner)
				for killed := time.Now(); time.Since(killed) < sim.SettlePeriod; time.Sleep(2 * time.Millisecond) {
					release, d, err := rival.Acquire(s.Context(), rule, key)
					release()
					if d.Degraded {
						continue
					}
					if err != nil || d.Allowed {
						s.Errorf("the first decision of the new owner: %+v, %v", d, err)
					}
					return
				}
				s.Error("no replica has taken over")
			})
		})
	}
}

// jobs are workers of all replicas that share one slot.
type jobs struct {
	*sim.Cluster
	rule *bucket.Rule
	key  string

	mu    sync.Mutex
	runs  *sim.Replica // has the slot, or nil
	ended time.Time
	pause time.Duration // the longest time without a running job
}

// work runs jobs of 10 ms on a replica until its end.
func (j *jobs) work(r *sim.Replica) {
	for {
		release, _, err := r.AcquireWait(j.Context(), j.rule, j.key)
		if errors.Is(err, bucket.ErrClosed) {
			return
		}
		j.begin(r, err)
		time.Sleep(10 * time.Millisecond)
		j.end(r)
		release()
	}
}

func (j *jobs) begin(r *sim.Replica, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil || j.runs != nil {
		j.Errorf("a job of %s begins: %v; another runs: %t", r.Name(), err, j.runs != nil)
	}
	j.runs = r
	j.pause = max(j.pause, time.Since(j.ended))
}

func (j *jobs) end(r *sim.Replica) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.runs == r {
		j.runs, j.ended = nil, time.Now()
	}
}

// One slot is never used twice, and not free for long, while the members change.
func TestWaitingOutlivesTheOwner(t *testing.T) {
	sim.Long(t)
	const messages = 5 * time.Millisecond // until the next caller learns of a free slot
	for _, tt := range []struct {
		name   string
		change func(j *jobs, owner, requester *sim.Replica)
		pause  time.Duration
	}{
		{"stable", func(*jobs, *sim.Replica, *sim.Replica) {}, messages},
		{"join", func(j *jobs, _, _ *sim.Replica) { j.Join() }, 100 * time.Millisecond},
		{"owner leaves", func(j *jobs, owner, _ *sim.Replica) { j.Leave(owner) }, 100 * time.Millisecond},
		{"requester leaves", func(j *jobs, _, requester *sim.Replica) { j.Leave(requester) }, 100 * time.Millisecond},
		{"owner ends", func(j *jobs, owner, _ *sim.Replica) { j.end(owner); j.Kill(owner) }, 3*time.Second + messages},
		{"requester ends", func(j *jobs, _, requester *sim.Replica) { j.end(requester); j.Kill(requester) }, 3*time.Second + messages},
		{"owner is silent", func(j *jobs, owner, _ *sim.Replica) { j.end(owner); j.Crash(owner) }, 3*time.Second + messages},
		{"requester is silent", func(j *jobs, _, requester *sim.Replica) { j.end(requester); j.Crash(requester) }, 3*time.Second + messages},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				rule := bucket.MustRule("export", "1 concurrent")
				j := &jobs{Cluster: s, rule: rule, key: s.Replicas[0].KeyOf(rule, 0), ended: time.Now()}
				var workers sync.WaitGroup
				for _, r := range s.Replicas {
					for range 3 {
						workers.Go(func() { j.work(r) })
					}
				}
				time.Sleep(3 * time.Second)
				tt.change(j, s.Replicas[0], s.Replicas[1])
				time.Sleep(10 * time.Second)
				if j.pause > tt.pause {
					t.Errorf("the slot was free for %v", j.pause)
				}
				for _, r := range s.Replicas {
					s.Free(r)
				}
				workers.Wait()
			})
		})
	}
}

// For slots, a cut link to the owner counts as a silent owner: the failure policy decides, and
// AcquireWait waits until the link is back.
func TestSlotsWithoutAConnectionToTheOwner(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule, requester, began := bucket.MustRule("export", "1 concurrent; policy deny"), s.Replicas[1], time.Now()
		key := s.Replicas[0].KeyOf(rule, 0)
		s.Net.Cut(requester.Host, s.Replicas[0].Host)
		time.AfterFunc(5*time.Second, s.Net.HealAll)
		if _, d, err := requester.Acquire(s.Context(), rule, key); err != nil || d.Allowed || !d.Degraded {
			t.Errorf("while the link is cut: %+v, %v", d, err)
		}
		release, _, err := requester.AcquireWait(s.Context(), rule, key)
		release()
		if after := time.Since(began); err != nil || after < 5*time.Second || after > 8*time.Second {
			t.Errorf("the job began after %v, while the link was cut for 5 s: %v", after, err)
		}
	})
}

// The mode changes from Shadow to Enforce while the owner is asked. The caller waits for the slot.
func TestModeChangesDuringAcquireWait(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		r, rule := s.Replicas[0], bucket.MustRule("export", "1 concurrent; mode shadow")
		key := s.Replicas[1].KeyOf(rule, 0)
		release, _, err := r.AcquireWait(s.Context(), rule, key)
		setup.Must(t, err)
		began := time.Now()
		time.AfterFunc(time.Nanosecond, func() { _ = operator.Change(r.Node, rule, "mode enforce") })
		time.AfterFunc(time.Second, release)
		if _, _, err := r.AcquireWait(s.Context(), rule, key); err != nil || time.Since(began) < time.Second {
			t.Errorf("the second job starts after %v: %v", time.Since(began), err)
		}
	})
}

func TestNoSlotsMeansNone(t *testing.T) {
	alone(t, func(s *sim.Cluster, n *cluster.Node) {
		rule := bucket.MustRule("jobs", "5 concurrent; policy allow")
		_ = operator.Change(n, rule, "0 concurrent")
		for _, when := range []string{"at the owner", "by the failure policy"} {
			if _, d, err := n.Acquire(s.Context(), rule, "a"); d.Allowed || err != nil {
				s.Errorf("%s: Acquire() = %+v, %v; want denied", when, d, err)
			}
			_ = n.Close()
		}
	})
}

// Between the owner's crash and the takeover, only the policy deny keeps a concurrency limit.
func TestSlotsFollowThePolicyAfterACrash(t *testing.T) {
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		want := map[loadRequest]int{}
		for policy, running := range map[string]int{"local share": 3, "deny": 0} {
			rule := bucket.MustRule(policy, "2 concurrent; policy "+policy)
			want[loadRequest{rule, s.Replicas[3].KeyOf(rule, 0)}] = running
		}
		s.Kill(s.Replicas[3])
		for req := range want {
			var running atomic.Int32
			var callers sync.WaitGroup
			for _, r := range slices.Repeat(s.Replicas, 2) {
				callers.Go(func() {
					if _, d, _ := r.Acquire(s.Context(), req.rule, req.key); d.Allowed {
						running.Add(1)
					}
				})
			}
			callers.Wait()
			if int(running.Load()) != want[req] {
				s.Errorf("%v: %d requests run, want %d", req.rule, running.Load(), want[req])
			}
		}
	})
}

func TestReplicaWithoutTheOwnerHasAShareOfTheSlots(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, owner, requester := bucket.MustRule("export", "6 concurrent"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		s.Net.Cut(requester.Host, owner.Host)
		for i, want := range []bool{true, true, false} {
			if _, d, err := requester.Acquire(s.Context(), rule, key); err != nil || d.Allowed != want {
				t.Errorf("request %d: Acquire() = %+v, %v; want Allowed = %t", i+1, d, err, want)
			}
		}
	})
}
