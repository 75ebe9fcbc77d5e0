package cluster_test

import (
	"context"
	"errors"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// warnings returns the warnings and errors in a replica's log.
func warnings(r *sim.Replica) []string {
	return regexp.MustCompile(`level=(WARN|ERROR).*`).FindAllString(r.Log.String(), -1)
}

func wantLogged(s *sim.Cluster, r *sim.Replica, pattern string) {
	s.Helper()
	if !regexp.MustCompile(pattern).MatchString(r.Log.String()) {
		s.Errorf("the log of %s lacks %s", r.Name(), pattern)
	}
}

func wantNoStrangers(s *sim.Cluster, r *sim.Replica) {
	s.Helper()
	if m := r.Status().Traffic; m.DatagramsDropped+m.ConnectionsRejected > 0 {
		s.Errorf("%s has dropped %d datagrams and rejected %d connections", r.Name(), m.DatagramsDropped, m.ConnectionsRejected)
	}
}

func TestHealthyClusterHasNoWarnings(t *testing.T) {
	sim.Long(t)
	leaveAtOnce := func(s *sim.Cluster, replicas []*sim.Replica, gap time.Duration) {
		var all sync.WaitGroup
		for _, r := range replicas {
			all.Go(func() { s.Leave(r) })
			time.Sleep(gap)
		}
		all.Wait()
	}
	// Each story begins with three replicas, and returns the further replicas that it has started.
	for name, story := range map[string]func(s *sim.Cluster, first []*sim.Replica) []*sim.Replica{
		"restarts in place": func(s *sim.Cluster, first []*sim.Replica) (started []*sim.Replica) {
			for _, r := range first {
				started = append(started, s.Restart(r))
				s.Settle()
			}
			return started
		},
		"a deploy with a surge": func(s *sim.Cluster, first []*sim.Replica) (started []*sim.Replica) {
			for _, r := range first {
				started = append(started, s.Join())
				s.Leave(r)
			}
			return started
		},
		"all stop at once": func(s *sim.Cluster, first []*sim.Replica) []*sim.Replica {
			leaveAtOnce(s, first, 0)
			return nil
		},
		"all stop within a second": func(s *sim.Cluster, first []*sim.Replica) []*sim.Replica {
			leaveAtOnce(s, first, 300*time.Millisecond)
			return nil
		},
		"two stop while one starts": func(s *sim.Cluster, first []*sim.Replica) []*sim.Replica {
			started := s.Start(1)
			leaveAtOnce(s, first[1:], 0)
			return started
		},
		"health checks connect": func(s *sim.Cluster, first []*sim.Replica) []*sim.Replica {
			conn, err := s.Host(99).Dial(s.Context(), first[0].Address())
			setup.Must(s, err)
			_ = conn.Close()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				first := s.Start(1)
				time.Sleep(5 * time.Second) // alone, and its own seed
				first = append(first, s.Start(2)...)
				s.Settle()
				first[0].MustTake(bucket.MustRule("api", "10/hour"), "alice", 1)
				all := slices.Concat(first, story(s, first))
				time.Sleep(6 * time.Second)
				for _, r := range slices.Clone(s.Replicas) {
					s.Leave(r)
				}
				for _, r := range all {
					wantNoStrangers(s, r)
					if found := warnings(r); found != nil {
						s.Errorf("%s logged %q, want no warnings", r.Name(), found)
					}
				}
			})
		})
	}
}

func TestLogNamesWhoComesAndGoes(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		witness, leaver, crashed, restarted := s.Replicas[0], s.Replicas[1], s.Replicas[2], s.Replicas[3]
		wantLogged(s, witness, `INFO msg="a replica has joined" members=\d replica=node-2 address=10.0.0.2:7946`)
		s.Leave(leaver)
		s.Settle()
		wantLogged(s, witness, `INFO msg="a replica is leaving.* replica=node-2 `)
		wantLogged(s, witness, `INFO msg="a replica has left" members=3 replica=node-2 `)
		s.Crash(crashed)
		s.Settle()
		wantLogged(s, witness, `WARN msg="lost a replica, which has crashed.* replica=node-3 `)

		time.Sleep(time.Second) // until all partitions have a new standby
		s.Kill(restarted)
		_ = restarted.Close() // or its goroutines would use the restarted host
		restarted.Host.Restart()
		successor := s.Replace(restarted, restarted.Host)
		time.Sleep(10 * time.Second)
		wantLogged(s, witness, `WARN msg="lost a replica, which has crashed.* replica=node-4 `)
		wantNoStrangers(s, successor)
		if found := slices.Concat(warnings(witness), warnings(successor)); len(found) != 2 {
			s.Errorf("warnings = %q, want 2 of them", found)
		}
	})
}

func TestReplicaThatCountsAloneSaysWhy(t *testing.T) {
	sim.Long(t)
	finds := func(err error) sim.Option {
		return func(c *cluster.Config) {
			c.Seeds, c.Discover = nil, func(context.Context) ([]string, error) { return nil, err }
		}
	}
	for name, tt := range map[string]struct {
		option sim.Option
		cause  string
	}{
		"a wrong port":        {withSeeds("10.0.0.1:7947"), "nothing listens.*10.0.0.1:7947"},
		"a wrong host":        {withSeeds("10.0.0.9"), "10.0.0.9:7946"},
		"itself and a typo":   {withSeeds("10.0.0.2", "10.0.0.9"), "10.0.0.9:7946"},
		"a wrong secret":      {secret(ours), "another Secret or Cluster.*doesn't belong to this cluster"},
		"a wrong cluster":     {func(c *cluster.Config) { c.Cluster = "other" }, "doesn't belong to this cluster"},
		"Discover fails":      {finds(errors.New("access denied")), "a seed has no address.*access denied"},
		"Discover finds none": {finds(nil), "a seed has no address"},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 1, func(s *sim.Cluster) {
				r := s.Start(1, tt.option)[0]
				time.Sleep(7 * time.Second)
				wantLogged(s, r, `WARN msg="found no other replica.*error=.*`+tt.cause)
				if strings.Contains(tt.cause, "cluster") {
					wantLogged(s, s.Replicas[0], `WARN msg="rejected a connection.*from=10.0.0.2:`)
				}
			})
		})
	}
}

// DNS often learns a name late. The first reason must not hide the one that lasts.
func TestReplicaThatCountsAloneLogsEachReasonOnce(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		began := time.Now()
		r := s.Start(1, secret(ours), func(c *cluster.Config) {
			c.Seeds = nil
			c.Discover = func(context.Context) ([]string, error) {
				if time.Since(began) < 10*time.Second {
					return nil, nil
				}
				return []string{"10.0.0.1"}, nil
			}
		})[0]
		time.Sleep(30 * time.Second)
		wantLogged(s, r, `(?s)a seed has no address.*another Secret or Cluster`)
		if n := strings.Count(r.Log.String(), "found no other replica"); n != 2 {
			s.Errorf("%d warnings, want 2", n)
		}
	})
}

// Members find each other by gossip, but nobody can connect to the last one.
func TestLogNamesAClosedPort(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		s.Host(3).BlockPackets()
		s.Start(1, func(c *cluster.Config) { c.Advertise = ":7947" })
		time.Sleep(10 * time.Second)
		wantLogged(s, s.Replicas[0], `WARN msg="lost a replica before any connection.* address=10.0.0.3:7947`)
	})
}

// The members find a newcomer among their seeds and connect to it, but its own connections fail.
func TestLogNamesFailingDialsOnce(t *testing.T) {
	sim.Long(t)
	for name, wrap := range map[string]func(cluster.Network) cluster.Network{
		"closed by a mesh": func(n cluster.Network) cluster.Network {
			return meshProxy{failingDials{Network: n, until: time.Now().Add(time.Hour), err: syscall.ECONNREFUSED}}
		},
		"dropped": func(n cluster.Network) cluster.Network { return hangingDials{n} },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Seeds = []string{"10.0.0.1", "10.0.0.4"}
				s.Start(3)
				s.Settle()
				newcomer := s.Start(1, func(c *cluster.Config) { c.Network = wrap(c.Network) })[0]
				const warning = `WARN msg="this replica can't reach any member`
				if time.Sleep(8 * time.Second); newcomer.Log.Has(warning) {
					s.Errorf("the log has %s before a connection had time to succeed", warning)
				}
				time.Sleep(37 * time.Second)
				if !newcomer.Ready() {
					s.Error("Ready() = false, want true")
				}
				if got := strings.Count(newcomer.Log.String(), warning); got != 1 {
					s.Errorf("the log has %s %d times, want once", warning, got)
				}
				for _, r := range s.Others(newcomer) {
					if r.Log.Has(warning) {
						s.Errorf("the log of %s has %s, want it only at the newcomer", r.Name(), warning)
					}
				}
			})
		})
	}
}

// hangingDials gets no answer to any dial.
type hangingDials struct{ cluster.Network }

func (hangingDials) Dial(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// The stream from a silent member stays open, but the fault isn't in this replica's connections.
func TestSilentMemberIsNoFailingDial(t *testing.T) {
	sim.Long(t)
	for name, silence := range map[string]func(*sim.Cluster, *sim.Replica){
		"crashed": (*sim.Cluster).Crash,
		"frozen":  func(s *sim.Cluster, r *sim.Replica) { r.Pause(); s.Cleanup(r.Resume) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				silence(s, s.Replicas[1])
				time.Sleep(time.Minute)
				if r := s.Replicas[0]; r.Log.Has("can't reach any member") {
					s.Errorf("warnings() = %q, want none about outgoing connections", warnings(r))
				}
			})
		})
	}
}

// Logs can fill the memory although no key shares a bucket.
func TestLogNamesLogsWithoutRoomOnce(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.Start(1, withMemory(1<<20))[0]
		s.Settle()
		rule := bucket.MustRule("api", "1000/day log")
		for _, tokens := range []int64{1, 900, 50, 50} {
			for _, key := range keysOf(200) {
				r.MustTake(rule, key, tokens)
			}
			time.Sleep(2 * time.Minute) // some sweeps find no new denials
		}
		if m := r.Metrics().Buckets; m.Shared > 0 || m.SharedDecisions == 0 {
			s.Errorf("Metrics().Buckets = %+v, want SharedDecisions without shared buckets", m)
		}
		if found := warnings(r); len(found) != 1 || !strings.Contains(found[0], "memory for buckets is full") {
			s.Errorf("warnings = %q, want only one, about full memory", found)
		}
	})
}

func TestLogNamesFullMemoryOnce(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.Start(1, func(c *cluster.Config) { c.MaxMemory = 1 << 20 })[0]
		s.Settle()
		rule := bucket.MustRule("api", "1/day")
		for i := range 20_000 {
			r.MustTake(rule, strconv.Itoa(i), 1)
		}
		time.Sleep(3 * time.Minute)
		if found := warnings(r); len(found) != 1 || !strings.Contains(found[0], "memory for buckets is full") {
			s.Errorf("warnings = %q, want only one, about full memory", found)
		}
	})
}
