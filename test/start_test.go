package test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A new replica decides alone until the cluster is found. These charges count later, whether other
// replicas are found or not.
func TestRequestsBeforeTheReplicaIsReady(t *testing.T) {
	for _, tt := range []struct {
		name   string
		others int
	}{{"alone", 0}, {"with others", 2}} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(s *sim) {
				s.seeds = []string{"10.0.0.1" + gossipPort}
				others := s.start(tt.others)
				s.settle()
				rule, early := bucket.MustRule("api", "5/hour"), s.net.Host("10.0.0.9")
				for _, r := range others {
					s.net.Cut(early, r.host)
				}
				r := s.startOn(early, func(c *cluster.Config) { c.Name = "early" })
				s.add(r)
				for i := range 8 {
					if d := r.take(rule, "alice", 1); d.Allowed != (i < 5) || !d.Degraded {
						t.Errorf("request %d: %+v", i+1, d)
					}
				}
				d := r.take(rule, "bob", 3)
				r.refund(rule, "bob", d.Receipt)
				r.take(rule, "carol", 2)
				if r.Ready() {
					t.Error("ready before the replica has looked for others")
				}
				time.Sleep(time.Second)
				s.calm()
				s.settle()
				time.Sleep(time.Second)
				for key, left := range map[string]int64{"alice": 0, "bob": 5, "carol": 3} {
					if got := s.any().left(rule, key); got != left {
						t.Errorf("%s has %d tokens left, want %d", key, got, left)
					}
				}
			})
		})
	}
}

func TestFailurePoliciesBeforeTheReplicaIsReady(t *testing.T) {
	simulate(t, func(s *sim) {
		r := s.start(1)[0]
		for _, policy := range []bucket.FailurePolicy{bucket.Allow, bucket.Deny} {
			rule := bucket.MustRule(policy.String(), "5/hour", bucket.WithFailurePolicy(policy))
			for range 6 {
				if d := r.take(rule, "alice", 1); d.Allowed != (policy == bucket.Allow) || !d.Degraded {
					t.Errorf("%v: %+v", policy, d)
				}
			}
		}
	})
}

func TestWaitReady(t *testing.T) {
	simulate(t, func(s *sim) {
		for _, tt := range []struct {
			name     string
			seeds    []string
			min, max time.Duration
		}{
			{"no seeds", []string{}, 500 * time.Millisecond, time.Second},
			{"a seed that answers", []string{"10.0.0.1" + gossipPort}, 500 * time.Millisecond, time.Second},
			{"a seed that doesn't answer", []string{"10.0.0.99" + gossipPort}, 3 * time.Second, 4 * time.Second},
		} {
			s.seeds = tt.seeds
			began := time.Now()
			if err := s.start(1)[0].WaitReady(s.Context()); err != nil {
				t.Errorf("%s: %v", tt.name, err)
			}
			if took := time.Since(began); took < tt.min || took > tt.max {
				t.Errorf("%s: ready after %v", tt.name, took)
			}
		}
		r := s.start(1)[0]
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		if err := r.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("within a second: %v", err)
		}
		s.leave(r)
		if err := r.WaitReady(s.Context()); !errors.Is(err, cluster.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

// A local share must know the true costs. Otherwise the share admits a request for each token of the estimates.
func TestLocalShareWaitsForADebt(t *testing.T) {
	simulate(t, func(s *sim) {
		s.seeds = []string{"10.0.0.99" + gossipPort}
		r, rule := s.start(1)[0], bucket.MustRule("llm", "100/day")
		if d, err := r.Settle(s.Context(), rule, "alice", r.take(rule, "alice", 1).Receipt, 150); err != nil || !d.Allowed || !d.Degraded {
			t.Errorf("Settle: %+v, %v", d, err)
		}
		if d := r.take(rule, "alice", 1); d.Allowed || !d.Degraded {
			t.Errorf("after a cost of 150: %+v", d)
		}
		s.settle()
		if charged := s.charged(question{rule, "alice"}); charged != 150 {
			t.Errorf("%d tokens are charged, want 150", charged)
		}
	})
}

// Most seeds are silent. The replica must try all seeds before the replica counts alone, also if the first
// lookups fail.
func TestStaleSeeds(t *testing.T) {
	for _, knownAfter := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint("known after ", knownAfter), func(t *testing.T) {
			simulateReplicas(t, 1, func(s *sim) {
				seeds, known := append(s.staleSeeds(), "10.0.0.1"), time.Now().Add(knownAfter)
				s.seeds = []string{}
				r := s.start(1, func(c *cluster.Config) {
					c.Discover = func(context.Context) ([]string, error) {
						if time.Now().Before(known) {
							return nil, errors.New("no such host")
						}
						return seeds, nil
					}
				})[0]
				if err := r.WaitReady(s.Context()); err != nil || len(r.Members()) != 2 {
					s.Errorf("ready with the members %+v: %v", r.Members(), err)
				}
			})
		})
	}
}

func TestOnlyStaleSeeds(t *testing.T) {
	simulate(t, func(s *sim) {
		s.seeds = s.staleSeeds()
		s.settleWithin(6*time.Second, s.start(1)...)
	})
}

// staleSeeds returns the addresses of many hosts that are switched off.
func (s *sim) staleSeeds() (seeds []string) {
	for i := range 60 {
		s.host(100 + i).Crash()
		seeds = append(seeds, s.host(100+i).Addr())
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
	simulate(t, func(s *sim) {
		s.leave(s.start(1, func(c *cluster.Config) { c.Network = eofNetwork{c.Network} })[0])
	})
}
