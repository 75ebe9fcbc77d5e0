package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/sim"
)

// A service may serve during Close. Each release tries to reach the owner, which has crashed.
func TestCloseReturnsWhileRequestsGoOn(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		leaver, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("export", "2 concurrent")
		key := owner.KeyOf(rule, 0)
		traffic, stop := context.WithTimeout(s.Context(), time.Minute)
		defer stop()
		go func() {
			for ; traffic.Err() == nil; time.Sleep(200 * time.Millisecond) {
				release, _, _ := leaver.Acquire(traffic, rule, key)
				release()
			}
		}()
		time.Sleep(time.Second)
		s.Kill(owner)
		began := time.Now()
		_ = leaver.Close() // nobody is left to take the partitions
		if took := time.Since(began); took > promise.CloseTimeout {
			s.Errorf("Close took %v, want at most %v", took, promise.CloseTimeout)
		}
	})
}

// Whenever a replica is closed, it takes no bucket with it, and nobody takes it for crashed.
func TestCloseAtAnyTimeAfterStart(t *testing.T) {
	sim.Long(t)
	const ms = time.Millisecond
	for _, oneWay := range []time.Duration{sim.Latency, 15 * ms, 40 * ms} {
		t.Run(fmt.Sprint(oneWay), func(t *testing.T) {
			sim.RunReplicas(t, 2, func(s *sim.Cluster) {
				rule, keys := bucket.MustRule("api", "10/day"), keysOf(50)
				takeAll := func() (admitted int) {
					for _, key := range keys {
						if s.Any().MustTake(rule, key, 10).Allowed {
							admitted++
						}
					}
					return admitted
				}
				takeAll()
				// Gossip has a period of 200 ms, and the first transfers begin after 300 ms.
				for _, life := range []time.Duration{0, ms, 2 * ms, 5 * ms, 10 * ms, 20 * ms, 35 * ms, 50 * ms, 75 * ms, 100 * ms, 150 * ms, 250 * ms, 300 * ms, 350 * ms, 600 * ms} {
					time.Sleep(time.Second + s.Between(0, 200*ms))
					s.Net.SetLatency(oneWay)
					visitor := s.Start(1)[0]
					time.Sleep(life)
					s.Leave(visitor)
					visitor.Host.Kill()
					if m := visitor.Status().Ownership; m.Owned+m.Sending+m.Uncertain > 0 {
						s.Errorf("closed after %v, the replica exits with partitions: %+v", life, m)
					}
					s.Calm()
					s.Settle()
					if n := takeAll(); n > 0 {
						s.Errorf("closed after %v: %d of %d keys are forgotten", life, n, len(keys))
					}
					if lost := s.Any().Status().LostMembers; len(lost) > 0 {
						s.Fatalf("closed after %v: the members have lost %v", life, lost)
					}
				}
			})
		})
	}
}

// A slow storage delays the end of the handover until 9.7 s after the call of Close. Then the owner
// is killed, and the leaver admits a request, which it can't report before its deadline.
func TestCloseTellsOfLostCharges(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		patient := func(c *cluster.Config) { c.RequestTimeout = 500 * time.Millisecond } // so a leaver stays for 1 s after the handover
		owner := s.Start(1, patient, saved(troubled{newDisk(), delayed("save", 6*time.Second)}))[0]
		s.Settle()
		leaver := s.Start(1, patient)[0]
		s.Settle()
		time.Sleep(30 * time.Second)
		s.Remove(leaver)
		closed := make(chan error)
		go func() { closed <- leaver.Close() }()
		time.Sleep(9800 * time.Millisecond)
		owner.Host.Kill()
		leaver.MustTake(bucket.MustRule("quota", "10/month"), "acme", 1)
		if err := <-closed; !strings.Contains(fmt.Sprint(err), "not reported") {
			s.Errorf("Close() = %v, want an error about unreported charges", err)
		}
	})
}
