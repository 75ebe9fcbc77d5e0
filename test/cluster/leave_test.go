package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// Four replicas restart, one after the other, and each hands its partitions over. The fifth replica
// is in trouble.
func TestLeave(t *testing.T) {
	sim.Long(t)
	// Close may wait for the silent member in three of its steps.
	const maxClose = 4*time.Second + // for it to confirm the copies: 3 s, and the backoff of the last poll
		time.Second + // for its view
		time.Second + // for it to take the retired copies, if it happens to be chosen
		1200*time.Millisecond // the time of a healthy Close
	for _, tt := range []struct {
		name    string
		trouble func(s *sim.Cluster, silent *sim.Replica)
	}{
		{"a member answers gossip, but no requests", func(s *sim.Cluster, silent *sim.Replica) {
			for _, r := range s.Others(silent) {
				s.Net.Hush(r.Host, silent.Host)
			}
		}},
		{"a member is silent", func(s *sim.Cluster, silent *sim.Replica) { silent.Host.Crash() }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sim.RunReplicas(t, 5, func(s *sim.Cluster) {
				rule := bucket.MustRule("api", "10/day")
				for i := range 200 {
					s.Any().MustTake(rule, fmt.Sprint("key ", i), 10)
				}
				time.Sleep(sim.CopyDelay)
				silent := s.Replicas[4]
				tt.trouble(s, silent)
				time.Sleep(time.Second)
				for _, r := range s.Others(silent) {
					began := time.Now()
					if err := r.Close(); err != nil {
						s.Errorf("%s: Close: %v", r.Name(), err)
					}
					if took := time.Since(began); took > maxClose {
						s.Errorf("%s: Close took %v, want at most %v", r.Name(), took, maxClose)
					}
					if r.Log.Has("level=WARN msg=\"left") || r.Log.Has("has taken the name") {
						s.Errorf("%s logs a fault:\n%s", r.Name(), r.Log)
					}
					s.Remove(r)
					if err := s.Replace(r, r.Host).WaitReady(s.Context()); err != nil {
						s.Error(err)
					}
				}
				requester := s.Others(silent)[0]
				for i := range 200 {
					key := fmt.Sprint("key ", i)
					if requester.Locate(rule, key).Assigned != silent.Name() && requester.MustTake(rule, key, 1).Allowed {
						s.Errorf("%s is exhausted, and admits a request", key)
					}
				}
			})
		})
	}
}

func TestLeaveWarnsOfMissingStandbys(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		first, second := s.Replicas[0], s.Replicas[1]
		s.Leave(first)
		s.Settle()
		s.Net.Hush(s.Replicas[1].Host, s.Replicas[2].Host)
		s.Leave(second)
		if a, b := first.Log.Has("have no standby"), second.Log.Has("have no standby"); a || !b {
			t.Errorf("a warning in a healthy cluster: %t; while no copy arrives: %t", a, b)
		}
	})
}

// A new owner crashes before its standby has a copy. The leaving replica still has the buckets.
func TestReceiverCrashesDuringALeave(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule, leaving, receiver := bucket.MustRule("api", "10/day"), s.Replicas[0], s.Replicas[1]
		var keys []string
		for i := range 60 {
			keys = append(keys, leaving.KeyOf(rule, i))
			leaving.MustTake(rule, keys[i], 10)
		}
		time.Sleep(time.Second)
		for _, r := range s.Others(leaving, receiver) { // no copy arrives
			s.Net.Hush(receiver.Host, r.Host)
		}
		var left sync.WaitGroup
		left.Go(func() { s.Leave(leaving) })
		time.Sleep(400 * time.Millisecond)
		s.Crash(receiver)
		left.Wait()
		s.Settle()
		for _, key := range keys {
			if n := s.Any().Left(rule, key); n > 0 {
				t.Errorf("%s was exhausted, and has %d tokens", key, n)
			}
		}
	})
}

// The last replica can't know whether lost members have crashed, or run beyond a split.
func TestLastReplicaWarnsOfLostMembers(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		name   string
		before func(s *sim.Cluster, last *sim.Replica)
		warns  bool
	}{
		{"cut off", func(s *sim.Cluster, last *sim.Replica) {
			s.Net.Partition(sim.Hosts([]*sim.Replica{last}), sim.Hosts(s.Others(last)))
			s.SettleWithin(sim.SettlePeriod, last)
		}, true},
		{"the others have left", func(s *sim.Cluster, last *sim.Replica) {
			for _, r := range s.Others(last) {
				s.Leave(r)
			}
		}, false},
		{"a member has crashed, and another stays", func(s *sim.Cluster, last *sim.Replica) {
			s.Crash(s.Others(last)[0])
			s.Settle()
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				last := s.Replicas[0]
				tt.before(s, last)
				s.Leave(last)
				if warns := last.Log.Has(`level=WARN msg="no member is left`); warns != tt.warns {
					s.Errorf("a warning: %t, want %t", warns, tt.warns)
				}
			})
		})
	}
}

// No member answers, but gossip has given no member up.
func TestLeaveFails(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		leaving := s.Replicas[0]
		for _, r := range s.Others(leaving) {
			s.Net.Hush(leaving.Host, r.Host)
		}
		began := time.Now()
		err := leaving.Close()
		if took := time.Since(began); err == nil || took > 11*time.Second || !leaving.Log.Has(`level=WARN msg="left before`) {
			s.Errorf("Close took %v: %v; want an error and a warning", took, err)
		}
	})
}

// The owner refunds, but its answers are lost. The requester repeats the refunds, and becomes the owner
// meanwhile.
func TestRequesterBecomesTheOwnerDuringARefund(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		requester, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("api", "10/day")
		receipts := map[string]bucket.Receipt{}
		for i := range 20 {
			key := owner.KeyOf(rule, i)
			requester.MustTake(rule, key, 7)
			receipts[key] = requester.MustTake(rule, key, 3).Receipt
		}
		s.Net.CutOneWay(owner.Host, requester.Host)
		time.AfterFunc(150*time.Millisecond, s.Net.HealAll)
		for _, receipt := range receipts {
			go func() { _ = requester.Refund(s.Context(), receipt) }() // ends in the background
		}
		s.Leave(owner)
		time.Sleep(time.Second)
		for key := range receipts {
			if left := requester.Left(rule, key); left != 3 {
				t.Errorf("%s has %d tokens left, want 3", key, left)
			}
		}
	})
}

// A leaver goes on deciding after its partitions have moved. What it admits without an owner then
// must still reach the owner, however late.
func TestLeaverReportsItsLastCharges(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		// With this timeout, the leaver lingers for a second after the hand-over.
		s.Start(3, func(c *cluster.Config) { c.RequestTimeout = 500 * time.Millisecond })
		s.Settle()
		leaver, owner := s.Replicas[0], s.Replicas[1]
		rule := bucket.MustRule("api", "90/day")
		key := owner.KeyOf(rule, 0)
		closed := make(chan error)
		go func() {
			err := leaver.Close()
			leaver.Host.Crash() // otherwise its kernel would still deliver the report
			closed <- err
		}()

		time.Sleep(400 * time.Millisecond) // after the hand-over, and so early that the Take ends before the leave message
		for _, r := range s.Others(leaver) {
			s.Net.Hush(leaver.Host, r.Host)
		}
		if d := leaver.MustTake(rule, key, 5); !d.Allowed || !d.Degraded {
			s.Errorf("want an admission by the local share, got %+v", d)
		}
		time.Sleep(time.Second)
		s.Net.HealAll()
		if err := <-closed; err != nil {
			s.Errorf("Close: %v", err)
		}
		s.Remove(leaver)
		time.Sleep(time.Second)
		if left := owner.Left(rule, key); left != 85 {
			s.Errorf("%d tokens are left, want 85", left)
		}
	})
}

// A successor with the same name starts while its predecessor lingers. All partitions have moved by
// then.
func TestSuccessorStartsDuringClose(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(3, func(c *cluster.Config) { c.RequestTimeout = 500 * time.Millisecond })
		s.Settle()
		leaver, began := s.Replicas[0], time.Now()
		closed := make(chan error)
		go func() { closed <- leaver.Close() }()

		time.Sleep(500 * time.Millisecond)
		s.Remove(leaver)
		s.Replace(leaver, s.Host(9))
		err := <-closed
		if took := time.Since(began); err != nil || took > 4*time.Second {
			s.Errorf("Close took %v, with the error %v", took, err)
		}
	})
}

// A successor takes the name before the hand-over has ended. From then on the members ignore the
// leaver, so waiting is useless.
func TestReplacedLeaverStopsWaiting(t *testing.T) {
	sim.Long(t)
	for name, closesFirst := range map[string]bool{"replaced before Close": false, "replaced while the owners save": true} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				leaver := s.Start(2, saved(newDisk()))[0]
				s.Settle()
				time.Sleep(maxSaveDelay)
				s.Remove(leaver)
				time.AfterFunc(500*time.Millisecond, func() { s.Replace(leaver, s.Host(9)) })
				if !closesFirst {
					time.Sleep(2 * time.Second)
				}
				began := time.Now()
				err := leaver.Close()
				if took := time.Since(began); (err == nil) != closesFirst || took > 4*time.Second {
					s.Errorf("Close took %v, with the error %v", took, err)
				}
			})
		})
	}
}

// No report can follow the leave message. So the leaver admits nothing by its copy then.
func TestLeaverClosesItsCopies(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		leaver, owner, third := s.Replicas[0], s.Replicas[1], s.Replicas[2]
		rule := bucket.MustRule("api", "90/day; policy deny")
		key := owner.KeyOf(rule, 0)
		for i := 1; owner.Locate(rule, key).Standby != leaver.Name(); i++ {
			key = owner.KeyOf(rule, i)
		}
		time.Sleep(time.Second)
		s.Net.Hush(leaver.Host, owner.Host) // so the owner can't tell the leaver to drop its copy
		var left sync.WaitGroup
		left.Go(func() { s.Leave(leaver) })
		for !leaver.Sees([]*sim.Replica{owner, third}) {
			time.Sleep(10 * time.Millisecond)
		}
		s.Net.Hush(leaver.Host, third.Host)
		d := leaver.MustTake(rule, key, 5)
		left.Wait()
		leaver.Host.Crash() // otherwise its kernel would still deliver the request
		s.Settle()
		if charged := 90 - owner.Left(rule, key); d.Allowed && charged != 5 {
			s.Errorf("%d tokens are charged for %+v", charged, d)
		}
	})
}
