package test

import (
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// Strange hosts open thousands of connections to a replica, and then send nothing, or much. Meanwhile the replica decides, and another one joins.
func TestStrangersHoldConnections(t *testing.T) {
	simulate(t, func(s *sim) {
		s.start(2, secret(ours))
		s.settle()
		victim := s.replicas[1]
		var strangers []net.Conn
		garbage := make([]byte, 1<<20)
		for i := range 2000 {
			conn, err := s.host(50+i%100).Dial(s.Context(), victim.address())
			if err != nil {
				s.Fatal(err)
			}
			strangers = append(strangers, conn)
			if i%2 == 0 {
				go func() { _, _ = conn.Write(garbage) }()
			}
		}
		rule := bucket.MustRule("api", "10/hour")
		if d := s.replicas[0].take(rule, victim.keyOf(rule, 0), 1); !d.Allowed || d.Degraded {
			s.Errorf("%+v", d)
		}
		s.start(1, secret(ours))
		s.settle()
		for i, conn := range strangers {
			_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := conn.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
				s.Errorf("connection %d: %v", i, err)
			}
			_ = conn.Close()
		}
	})
}

// One replica gets 40,000 requests for a key within 4 ms, more than the queue to the owner takes.
// The owner and a local share of the limit decide, both in time.
func TestFloodFillsTheQueue(t *testing.T) {
	simulateReplicas(t, 2, func(s *sim) {
		const limit = 10_000
		rule := bucket.MustRule("api", "10000/hour fixed")
		key := s.replicas[1].keyOf(rule, 0)
		var allowed atomic.Int64
		var callers sync.WaitGroup
		for range 40 {
			for range 1000 {
				callers.Go(func() {
					began := time.Now()
					if s.replicas[0].take(rule, key, 1).Allowed {
						allowed.Add(1)
					}
					if took := time.Since(began); took > requestTimeout {
						s.Errorf("a decision took %v", took)
					}
				})
			}
			time.Sleep(100 * time.Microsecond)
		}
		callers.Wait()
		full := s.replicas[0].Metrics().QueueFull
		if n := allowed.Load(); n < limit || n > limit+limit/2 || full == 0 {
			s.Errorf("%d requests were allowed, and %d found a full queue", n, full)
		}
		time.Sleep(time.Second)
		if left := s.replicas[1].left(rule, key); left != 0 {
			s.Errorf("%d tokens left", left)
		}
	})
}
