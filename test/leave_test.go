package test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Four replicas restart, one after the other, and each hands its partitions over. The context of Close
// has ended, as in a service after a signal. The fifth replica is in trouble.
func TestLeave(t *testing.T) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, tt := range []struct {
		name    string
		trouble func(s *sim, silent *replica)
	}{
		{"a member answers gossip, but no requests", func(s *sim, silent *replica) {
			for _, r := range s.others(silent) {
				s.net.Hush(r.host, silent.host)
			}
		}},
		{"a member is silent", func(s *sim, silent *replica) { silent.host.Crash() }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulateReplicas(t, 5, func(s *sim) {
				rule := bucket.MustRule("api", "10/day")
				for i := range 200 {
					s.any().take(rule, fmt.Sprint("key ", i), 10)
				}
				time.Sleep(copyTime)
				silent := s.replicas[4]
				tt.trouble(s, silent)
				time.Sleep(time.Second)
				for _, r := range s.others(silent) {
					began := time.Now()
					if err := r.Close(ended); err != nil {
						s.Errorf("%s: Close: %v", r.Name(), err)
					}
					if took := time.Since(began); took > 4*time.Second {
						s.Errorf("%s: Close took %v", r.Name(), took)
					}
					if r.log.has("level=WARN msg=\"left") || r.log.has("has taken the name") {
						s.Errorf("%s logs a fault:\n%s", r.Name(), r.log)
					}
					s.remove(r)
					if err := s.replace(r, r.host).WaitReady(s.Context()); err != nil {
						s.Error(err)
					}
				}
				asker := s.others(silent)[0]
				for i := range 200 {
					key := fmt.Sprint("key ", i)
					if asker.Owner(rule, key) != silent.Name() && asker.take(rule, key, 1).Allowed {
						s.Errorf("%s is exhausted, and admits a request", key)
					}
				}
			})
		})
	}
}

func TestLeaveWarnsOfMissingStandbys(t *testing.T) {
	simulateReplicas(t, 4, func(s *sim) {
		first, second := s.replicas[0], s.replicas[1]
		s.leave(first)
		s.settle()
		s.net.Hush(s.replicas[1].host, s.replicas[2].host)
		s.leave(second)
		if a, b := first.log.has("no standby yet"), second.log.has("no standby yet"); a || !b {
			t.Errorf("a warning in a healthy cluster: %t; while no copy arrives: %t", a, b)
		}
	})
}

// A new owner crashes before its standby has a copy. The leaving replica still has the buckets.
func TestReceiverCrashesDuringALeave(t *testing.T) {
	simulateReplicas(t, 4, func(s *sim) {
		rule, leaving, receiver := bucket.MustRule("api", "10/day"), s.replicas[0], s.replicas[1]
		var keys []string
		for i := range 60 {
			keys = append(keys, leaving.keyOf(rule, i))
			leaving.take(rule, keys[i], 10)
		}
		time.Sleep(time.Second)
		for _, r := range s.others(leaving, receiver) { // no copy arrives
			s.net.Hush(receiver.host, r.host)
		}
		var left sync.WaitGroup
		left.Go(func() { s.leave(leaving) })
		time.Sleep(400 * time.Millisecond)
		s.crash(receiver)
		left.Wait()
		s.settle()
		for _, key := range keys {
			if n := s.any().left(rule, key); n > 0 {
				t.Errorf("%s was exhausted, and has %d tokens", key, n)
			}
		}
	})
}

// The last replica can't know whether lost members have crashed, or run beyond a split.
func TestLastReplicaWarnsOfLostMembers(t *testing.T) {
	for _, tt := range []struct {
		name   string
		before func(s *sim, last *replica)
		warns  bool
	}{
		{"cut off", func(s *sim, last *replica) {
			s.net.Partition(hosts([]*replica{last}), hosts(s.others(last)))
			s.settleWithin(settleTime, last)
		}, true},
		{"the others have left", func(s *sim, last *replica) {
			for _, r := range s.others(last) {
				s.leave(r)
			}
		}, false},
		{"a member has crashed, and another stays", func(s *sim, last *replica) {
			s.crash(s.others(last)[0])
			s.settle()
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulateReplicas(t, 3, func(s *sim) {
				last := s.replicas[0]
				tt.before(s, last)
				s.leave(last)
				if warns := last.log.has(`level=WARN msg="no member is left`); warns != tt.warns {
					s.Errorf("a warning: %t, want %t", warns, tt.warns)
				}
			})
		})
	}
}

// No member answers, but gossip has given no member up.
func TestLeaveFails(t *testing.T) {
	simulateReplicas(t, 3, func(s *sim) {
		leaving := s.replicas[0]
		for _, r := range s.others(leaving) {
			s.net.Hush(leaving.host, r.host)
		}
		began := time.Now()
		err := leaving.Close(s.Context())
		if took := time.Since(began); err == nil || took > 11*time.Second || !leaving.log.has(`level=WARN msg="left before`) {
			s.Errorf("Close took %v: %v; want an error and a warning", took, err)
		}
	})
}

// The owner refunds, but its answers are lost. The asker repeats the refunds, and becomes the owner meanwhile.
func TestAskerBecomesTheOwnerDuringARefund(t *testing.T) {
	simulateReplicas(t, 2, func(s *sim) {
		asker, owner, rule := s.replicas[0], s.replicas[1], bucket.MustRule("api", "10/day")
		receipts := map[string]bucket.Receipt{}
		for i := range 20 {
			key := owner.keyOf(rule, i)
			asker.take(rule, key, 7)
			receipts[key] = asker.take(rule, key, 3).Receipt
		}
		s.net.CutOneWay(owner.host, asker.host)
		time.AfterFunc(150*time.Millisecond, s.net.HealAll)
		for key, receipt := range receipts {
			go asker.refund(rule, key, receipt)
		}
		s.leave(owner)
		time.Sleep(time.Second)
		for key := range receipts {
			if left := asker.left(rule, key); left != 3 {
				t.Errorf("%s has %d tokens left, want 3", key, left)
			}
		}
	})
}
