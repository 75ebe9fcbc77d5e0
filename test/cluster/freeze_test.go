package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/sim"
)

// busyQuotas are keys of all owners, which all have the same usage.
type busyQuotas struct {
	rule *bucket.Rule
	left int64
}

const busyKeys = 30

// newBusyQuotas charges so much that a merge would drop the charges of an owner that began at zero.
func newBusyQuotas(requester *sim.Replica) *busyQuotas {
	q := &busyQuotas{bucket.MustRule("api", "1000/month calendar"), 1000}
	q.charge(requester, 100)
	return q
}

// charge charges each key, and takes a second.
func (q *busyQuotas) charge(requester *sim.Replica, tokens int64) {
	var requests sync.WaitGroup
	for key := range busyKeys {
		requests.Go(func() { requester.MustTake(q.rule, fmt.Sprint(key), tokens) })
	}
	time.Sleep(time.Second)
	requests.Wait()
	q.left -= tokens
}

// check allows each key to lack some tokens of its charges.
func (q *busyQuotas) check(s *sim.Cluster, mayLack int64) {
	s.Settle()
	time.Sleep(2 * time.Second)
	for key := range busyKeys {
		if left := s.Replicas[0].Left(q.rule, fmt.Sprint(key)); left < q.left || left > q.left+mayLack {
			s.Errorf("key %d has %d tokens left, want %d", key, left, q.left)
		}
	}
}

// Nobody takes the keys of frozen replicas over: neither a member, nor a replica that starts
// meanwhile.
func TestFreezesLoseNoCharge(t *testing.T) {
	sim.Long(t)
	for name, tt := range map[string]struct{ frozen, seconds, joining int }{
		"one for 2 s":         {1, 2, 0},
		"two for 20 s":        {2, 20, 0},
		"two, and a newcomer": {2, 8, 1},
		"all, and a newcomer": {3, 8, 1},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				quotas, frozen := newBusyQuotas(s.Replicas[0]), s.Replicas[:tt.frozen]
				time.Sleep(3 * time.Second)
				for _, r := range frozen {
					r.Pause()
				}
				s.Start(tt.joining)
				for range tt.seconds {
					quotas.charge(s.Replicas[2+tt.joining], 1)
				}
				for _, r := range frozen {
					r.Resume()
				}
				quotas.check(s, 0)
				for _, r := range s.Replicas {
					if o := r.Status().Ownership; r.Log.Has("lost a replica") || o.Forced+o.Merged > 0 {
						t.Errorf("%s has passed a member over: %+v", r.Name(), o)
					}
				}
			})
		})
	}
}

// After a freeze, a replica neither claims its partitions again, nor sends whole copies.
func TestResumingIsCheap(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		frozen := s.Replicas[0]
		newBusyQuotas(frozen)
		time.Sleep(5 * time.Second)
		before := frozen.Status().Ownership
		frozen.Pause()
		time.Sleep(3 * time.Second)
		frozen.Resume()
		time.Sleep(time.Second)
		if after := frozen.Status().Ownership; after.Suspensions != 1 || after.CopiedBytes != before.CopiedBytes {
			t.Errorf("before the freeze: %+v; after it: %+v", before, after)
		}
	})
}

// A replica that stays frozen is replaced in the end. When it wakes up, it doesn't use its old
// counts.
func TestLongFreezeEndsInATakeover(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, requester, frozen := bucket.MustRule("api", "10/month calendar; policy deny"), s.Replicas[0], s.Replicas[1]
		key := frozen.KeyOf(rule, 0)
		frozen.Pause()
		time.Sleep(lag.MaxSilence + 2*promise.MaxTakeoverDelay)
		if d := requester.MustTake(rule, key, 10); !d.Allowed || d.Degraded {
			t.Errorf("Take() after the takeover = %+v, want allowed by the owner", d)
		}
		frozen.Resume()
		for range 20 {
			if d := frozen.MustTake(rule, key, 1); d.Allowed {
				t.Fatalf("Take() after the freeze = %+v, want denied", d)
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}

// The leaver has the only other copy of some keys, and charges that only their frozen owner could
// take.
func TestLeaverBesideAFrozenMemberHandsItsCopiesOver(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		frozen, leaver := s.Replicas[1], s.Replicas[2]
		quotas := newBusyQuotas(leaver)
		frozen.Pause()
		quotas.charge(leaver, 1)
		s.Remove(leaver)
		_ = leaver.Close() // the error tells of those charges
		s.Kill(frozen)
		quotas.check(s, 1)
	})
}

func TestLeaverWaitsForASlowMember(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		frozen, leaver := s.Replicas[0], s.Replicas[1]
		quotas := newBusyQuotas(leaver)
		frozen.Pause()
		quotas.charge(leaver, 1)
		time.AfterFunc(13*time.Second, frozen.Resume)
		s.Leave(leaver)
		quotas.check(s, 0)
	})
}

// meshProxy accepts every connection, and closes it if nothing listens at the address.
type meshProxy struct{ cluster.Network }

func (p meshProxy) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := p.Network.Dial(ctx, address)
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return conn, err
	}
	conn, proxy := net.Pipe()
	time.AfterFunc(20*time.Millisecond, func() { _ = proxy.Close() })
	return conn, nil
}

func TestOpenPortHidesNoCrash(t *testing.T) {
	sim.Long(t)
	for name, afterKill := range map[string]func(*sim.Cluster, *sim.Replica){
		"a proxy accepts": func(*sim.Cluster, *sim.Replica) {},
		"another cluster has the address": func(s *sim.Cluster, owner *sim.Replica) {
			owner.Host.Restart()
			s.StartOn(owner.Host, func(c *cluster.Config) { c.Cluster, c.Seeds = "other", nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				owner := s.Start(3, func(c *cluster.Config) { c.Network = meshProxy{c.Network} })[2]
				s.Settle()
				usedUp := exhaust(owner, bucket.MustRule("api", "20/day"), 12)
				time.Sleep(time.Second)
				s.Kill(owner)
				afterKill(s, owner)
				checkTakenOver(s, s.Replicas, usedUp)
			})
		})
	}
}

// failingDials fails all dials for a time.
type failingDials struct {
	cluster.Network
	from, until time.Time
	err         error
}

func (n failingDials) Dial(ctx context.Context, address string) (net.Conn, error) {
	if now := time.Now(); now.After(n.from) && now.Before(n.until) {
		return nil, n.err
	}
	return n.Network.Dial(ctx, address)
}

func TestFailedProbeIsNoCrash(t *testing.T) {
	for name, tt := range map[string]struct {
		from, until time.Duration // since the freeze
		err         error
	}{
		// Probes are 2 s apart, so one of these two rows loses a packet.
		"lost packets":        {4 * time.Second, 5200 * time.Millisecond, syscall.ETIMEDOUT},
		"lost packets, later": {5 * time.Second, 6200 * time.Millisecond, syscall.ETIMEDOUT},
		"no file descriptors": {0, 7 * time.Second, syscall.EMFILE},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				freeze := time.Now().Add(5 * time.Second)
				replicas := s.Start(2, func(c *cluster.Config) {
					c.Network = failingDials{c.Network, freeze.Add(tt.from), freeze.Add(tt.until), tt.err}
				})
				time.Sleep(time.Until(freeze))
				replicas[1].Pause()
				defer replicas[1].Resume()
				time.Sleep(8 * time.Second)
				if replicas[0].Log.Has("lost a replica") {
					t.Error("the frozen replica was taken for dead")
				}
			})
		})
	}
}
