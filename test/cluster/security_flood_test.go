package cluster_test

import (
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Strange hosts open thousands of connections to a replica, and then send nothing, or much.
// Meanwhile the replica decides, and another one joins.
func TestStrangersHoldConnections(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(2, secret(ours))
		s.Settle()
		victim := s.Replicas[1]
		var strangers []net.Conn
		garbage := make([]byte, 1<<20)
		for i := range 2000 {
			conn, err := s.Host(50+i%100).Dial(s.Context(), victim.Address())
			setup.Must(s, err)
			strangers = append(strangers, conn)
			if i%2 == 0 {
				go func() { _, _ = conn.Write(garbage) }()
			}
		}
		rule := bucket.MustRule("api", "10/hour")
		if d := s.Replicas[0].MustTake(rule, victim.KeyOf(rule, 0), 1); !d.Allowed || d.Degraded {
			s.Errorf("Take() = %+v, want allowed by the owner", d)
		}
		s.Start(1, secret(ours))
		s.Settle()
		for i, conn := range strangers {
			_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := conn.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
				s.Errorf("connection %d: Read() = %v, want the connection to be closed", i, err)
			}
			_ = conn.Close()
		}
	})
}

// One replica gets 40,000 requests for a key within 4 ms, more than the queue to the owner takes.
// The owner and a local share of the limit decide, both in time.
func TestFloodFillsTheQueue(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		const limit = 10_000
		rule := bucket.MustRule("api", "10000/hour fixed")
		key := s.Replicas[1].KeyOf(rule, 0)
		var allowed atomic.Int64
		var callers sync.WaitGroup
		for range 40 {
			for range 1000 {
				callers.Go(func() {
					began := time.Now()
					if s.Replicas[0].MustTake(rule, key, 1).Allowed {
						allowed.Add(1)
					}
					if took := time.Since(began); took > sim.RequestTimeout {
						s.Errorf("a decision took %v, want at most %v", took, sim.RequestTimeout)
					}
				})
			}
			time.Sleep(100 * time.Microsecond)
		}
		callers.Wait()
		full := s.Replicas[0].Status().Traffic.QueueFull
		if n := allowed.Load(); n < limit || n > limit+limit/2 || full == 0 {
			s.Errorf("%d requests were allowed, and %d found a full queue", n, full)
		}
		time.Sleep(time.Second)
		if left := s.Replicas[1].Left(rule, key); left != 0 {
			s.Errorf("Left() = %d, want 0", left)
		}
	})
}
