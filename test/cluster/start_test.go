package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// A new replica decides alone until the cluster is found. These charges count later, whether other
// replicas are found or not.
func TestRequestsBeforeTheReplicaIsReady(t *testing.T) {
	sim.Long(t)
	for _, tt := range []struct {
		name   string
		others int
	}{{"alone", 0}, {"with others", 2}} {
		t.Run(tt.name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Seeds = []string{"10.0.0.1" + sim.GossipPort}
				others := s.Start(tt.others)
				s.Settle()
				rule, early := bucket.MustRule("api", "5/hour"), s.Net.Host("10.0.0.9")
				for _, r := range others {
					s.Net.Cut(early, r.Host)
				}
				r := s.StartOn(early, func(c *cluster.Config) { c.Name = "early" })
				s.Add(r)
				for i := range 8 {
					if d := r.MustTake(rule, "alice", 1); d.Allowed != (i < 5) || !d.Degraded {
						t.Errorf("request %d: Take() = %+v, want degraded with Allowed = %t", i+1, d, i < 5)
					}
				}
				d := r.MustTake(rule, "bob", 3)
				r.MustRefund(d.Receipt)
				r.MustTake(rule, "carol", 2)
				if r.Ready() {
					t.Error("ready before the replica has looked for others")
				}
				time.Sleep(time.Second)
				s.Calm()
				s.Settle()
				time.Sleep(time.Second)
				for key, left := range map[string]int64{"alice": 0, "bob": 5, "carol": 3} {
					if got := s.Any().Left(rule, key); got != left {
						t.Errorf("%s has %d tokens left, want %d", key, got, left)
					}
				}
			})
		})
	}
}

func TestFailurePoliciesBeforeTheReplicaIsReady(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.Start(1)[0]
		for _, policy := range []bucket.FailurePolicy{bucket.Allow, bucket.Deny} {
			rule := bucket.MustRule(policy.String(), "5/hour", bucket.WithFailurePolicy(policy))
			for range 6 {
				if d := r.MustTake(rule, "alice", 1); d.Allowed != (policy == bucket.Allow) || !d.Degraded {
					t.Errorf("policy %v: Take() = %+v, want a degraded decision that follows the policy", policy, d)
				}
			}
		}
	})
}

func TestWaitReady(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		for _, tt := range []struct {
			name     string
			seeds    []string
			min, max time.Duration
		}{
			{"no seeds", []string{}, 500 * time.Millisecond, time.Second},
			{"a seed that answers", []string{"10.0.0.1" + sim.GossipPort}, 500 * time.Millisecond, time.Second},
			{"a seed that doesn't answer", []string{"10.0.0.99" + sim.GossipPort}, 3 * time.Second, 4 * time.Second},
		} {
			s.Seeds = tt.seeds
			began := time.Now()
			if err := s.Start(1)[0].WaitReady(s.Context()); err != nil {
				t.Errorf("%s: WaitReady() = %v, want nil", tt.name, err)
			}
			if took := time.Since(began); took < tt.min || took > tt.max {
				t.Errorf("%s: ready after %v, want %v to %v", tt.name, took, tt.min, tt.max)
			}
		}
		r := s.Start(1)[0]
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		if err := r.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("WaitReady(1s timeout) = %v, want context.DeadlineExceeded", err)
		}
		s.Leave(r)
		if err := r.WaitReady(s.Context()); !errors.Is(err, bucket.ErrClosed) {
			t.Errorf("WaitReady() after Close = %v, want ErrClosed", err)
		}
	})
}

// A local share must know the true costs. Otherwise the share admits a request for each token of
// the estimates.
func TestLocalShareWaitsForADebt(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		s.Seeds = []string{"10.0.0.99" + sim.GossipPort}
		r, rule := s.Start(1)[0], bucket.MustRule("llm", "100/day")
		if d, err := r.Settle(s.Context(), r.MustTake(rule, "alice", 1).Receipt, 150); err != nil || !d.Allowed || !d.Degraded {
			t.Errorf("Settle() = %+v, %v; want allowed and degraded", d, err)
		}
		if d := r.MustTake(rule, "alice", 1); d.Allowed || !d.Degraded {
			t.Errorf("after a cost of 150: %+v", d)
		}
		s.Settle()
		if charged := charged(s, loadRequest{rule, "alice"}); charged != 150 {
			t.Errorf("%d tokens are charged, want 150", charged)
		}
	})
}

// Most seeds are silent. The replica must try all seeds before the replica counts alone, even if
// the first lookups fail.
func TestStaleSeeds(t *testing.T) {
	sim.Long(t)
	for _, knownAfter := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint("known after ", knownAfter), func(t *testing.T) {
			sim.RunReplicas(t, 1, func(s *sim.Cluster) {
				seeds, known := append(staleSeeds(s), "10.0.0.1"), time.Now().Add(knownAfter)
				s.Seeds = []string{}
				r := s.Start(1, func(c *cluster.Config) {
					c.Discover = func(context.Context) ([]string, error) {
						if time.Now().Before(known) {
							return nil, errors.New("no such host")
						}
						return seeds, nil
					}
				})[0]
				if err := r.WaitReady(s.Context()); err != nil || len(r.Status().Members) != 2 {
					s.Errorf("ready with the members %+v: %v", r.Status().Members, err)
				}
			})
		})
	}
}

func TestOnlyStaleSeeds(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		s.Seeds = staleSeeds(s)
		s.SettleWithin(6*time.Second, s.Start(1)...)
	})
}

// staleSeeds returns the addresses of many hosts that are switched off.
func staleSeeds(s *sim.Cluster) (seeds []string) {
	for i := range 60 {
		s.Host(100 + i).Crash()
		seeds = append(seeds, s.Host(100+i).Addr())
	}
	return seeds
}

// eofNetwork has sockets that report their end with another error than net.ErrClosed.
type eofNetwork struct{ cluster.Network }

type eofSocket struct{ net.PacketConn }

func (n eofNetwork) Open(address string) (net.Listener, net.PacketConn, error) {
	listener, socket, err := n.Network.Open(address)
	return listener, eofSocket{socket}, err
}

func (s eofSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	n, from, err := s.PacketConn.ReadFrom(b)
	if err != nil {
		err = io.EOF
	}
	return n, from, err
}

func TestCloseReturnsWithAnyNetwork(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		s.Leave(s.Start(1, func(c *cluster.Config) { c.Network = eofNetwork{c.Network} })[0])
	})
}

// A service scales up when its replicas are busy. Then the new ones reach each other first.
func TestJoinersWaitForASlowCluster(t *testing.T) {
	sim.Long(t)
	for name, c := range map[string]struct {
		age, trip, timeout  time.Duration // trip is the round trip to the cluster
		joiners, staleSeeds int
	}{
		"old":         {age: time.Minute, trip: 100 * time.Millisecond, joiners: 2},
		"young":       {trip: 100 * time.Millisecond, joiners: 2},
		"stale seeds": {age: time.Minute, trip: 100 * time.Millisecond, joiners: 8, staleSeeds: 30},
		"distant":     {age: time.Minute, trip: 340 * time.Millisecond, timeout: time.Second, joiners: 2},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				timeout := func(config *cluster.Config) { config.RequestTimeout = cmp.Or(c.timeout, sim.RequestTimeout) }
				old := s.Start(2, timeout)
				s.Settle()
				time.Sleep(c.age)
				s.Seeds = append(staleSeeds(s)[:c.staleSeeds], old[0].Address(), old[1].Address())
				for i := range c.joiners {
					host := s.Host(3 + i)
					s.Seeds = append(s.Seeds, host.Addr())
					for _, r := range old {
						s.Net.SetDistance(r.Host, host, c.trip/2)
					}
				}
				joiners := s.Start(c.joiners, timeout)
				s.Settle()
				for _, r := range joiners {
					if merged := r.Status().Ownership.Merged; merged > 0 {
						t.Errorf("%s had started %d partitions from nothing", r.Name(), merged)
					}
				}
			})
		})
	}
}

// A frozen seed accepts the joiner's connection, and never answers. The others are too young to
// vouch for the cluster, but they name that seed as a member.
func TestJoinerDoesNotWaitForASeedThatIsAMember(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		old := s.Others()
		for _, r := range old {
			s.Seeds = append(s.Seeds, r.Address())
		}
		old[0].Pause()
		joiner := s.Start(1)[0]
		time.Sleep(100 * time.Millisecond)
		s.Crash(old[0])
		ctx, cancel := context.WithTimeout(s.Context(), 6*time.Second)
		defer cancel()
		if err := joiner.WaitReady(ctx); err != nil {
			s.Errorf("WaitReady() = %v, want nil; log:\n%s", err, joiner.Log)
		}
	})
}

// The first lookup of the seeds fails, and a new worker finds the joiner before the distant cluster
// does.
func TestJoinerWithoutSeedsWaitsForItsCluster(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		timeout := func(c *cluster.Config) { c.RequestTimeout = time.Second }
		old := s.Start(1, timeout)[0]
		s.Settle()
		seeds := []string{old.Address(), s.Host(2).Addr()}
		s.Net.SetDistance(old.Host, s.Host(2), 170*time.Millisecond)
		s.Net.SetDistance(old.Host, s.Host(3), 170*time.Millisecond)
		var hasFailed atomic.Bool
		joiner := s.StartOn(s.Host(2), timeout, func(c *cluster.Config) {
			c.Name, c.Seeds = "joiner", nil
			c.Discover = func(context.Context) ([]string, error) {
				if !hasFailed.Swap(true) {
					return nil, errors.New("no such host")
				}
				return seeds, nil
			}
		})
		worker := s.StartOn(s.Host(3), timeout, func(c *cluster.Config) { c.Name, c.Seeds, c.AskOnly = "worker", seeds, true })
		s.Add(joiner, worker)
		s.Settle()
		if merged := joiner.Status().Ownership.Merged; merged > 0 {
			t.Errorf("the joiner had started %d partitions from nothing", merged)
		}
	})
}

// A deploy must be able to repair a service, whatever state its old replicas are in.
func TestBrokenReplicasKeepNoNewOneFromGettingReady(t *testing.T) {
	sim.Long(t)
	faults := map[string]func(*sim.Cluster, *sim.Replica){
		"killed":      (*sim.Cluster).Kill,
		"powered off": (*sim.Cluster).Crash,
		"frozen":      func(_ *sim.Cluster, r *sim.Replica) { r.Pause() },
	}
	for name, fault := range faults {
		for _, tt := range []struct {
			broken, of int
			after      time.Duration // the start of the new replica
		}{{3, 3, 0}, {3, 3, 5 * time.Millisecond}, {3, 3, 300 * time.Millisecond}, {2, 3, 0}, {1, 3, 0}, {6, 6, 0}} {
			t.Run(fmt.Sprintf("%d of %d %s after %v", tt.broken, tt.of, name, tt.after), func(t *testing.T) {
				sim.RunReplicas(t, tt.of, func(s *sim.Cluster) {
					old := s.Others()
					for _, r := range old {
						s.Seeds = append(s.Seeds, r.Address())
						defer r.Resume()
					}
					time.Sleep(5 * time.Second)
					repaired := s.Start(1)[0]
					time.Sleep(tt.after)
					for _, r := range old[:tt.broken] {
						fault(s, r)
					}
					ctx, cancel := context.WithTimeout(s.Context(), 45*time.Second)
					defer cancel()
					if err := repaired.WaitReady(ctx); err != nil {
						s.Errorf("WaitReady() = %v, want nil; log:\n%s", err, repaired.Log)
					}
				})
			})
		}
	}
}
