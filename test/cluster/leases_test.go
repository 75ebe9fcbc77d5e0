package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// heat starts 1,400 requests a second at each of three replicas, and waits until both askers have leases. The
// first replica owns the key.
func heat(s *sim.Cluster) (*load, question) {
	s.Helper()
	rule := bucket.MustRule("hot", "10000/second burst 50000")
	q := question{rule, s.Replicas[0].KeyOf(rule, 0)}
	l := startLoad(s, 700*time.Microsecond, q)
	time.Sleep(200 * time.Millisecond)
	for _, r := range s.Replicas[1:] {
		if leased(r) < 100 {
			s.Fatalf("%s: %+v", r.Name(), r.Metrics().Decisions)
		}
	}
	return l, q
}

func leased(r *sim.Replica) (requests int64) {
	for _, d := range r.Metrics().Decisions {
		if d.Path == cluster.PathLeased {
			requests += d.Count
		}
	}
	return requests
}

func TestLeasesKeepBothBoundsWhileMembersChange(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		l, q := heat(s)
		s.Leave(s.Replicas[0])
		s.Join()
		for _, r := range s.Replicas {
			if r.Owner(q.rule, q.key) == r.Name() {
				s.Kill(r)
				break
			}
		}
		s.Settle()
		time.Sleep(time.Second)
		before := leased(s.Replicas[0]) + leased(s.Replicas[1])
		time.Sleep(100 * time.Millisecond)
		if as := l.end(); len(as.where(allowed)) != len(as) || leased(s.Replicas[0])+leased(s.Replicas[1]) == before {
			s.Errorf("%d of %d requests are allowed, or the last owner gives no leases", len(as.where(allowed)), len(as))
		}

		began := time.Now()
		d, _ := s.Replicas[0].TakeAtMost(s.Context(), q.rule, q.key, 60_000)
		passed := d.Receipt.Tokens()
		for _, r := range s.Replicas {
			for r.MustTake(q.rule, q.key, 20).Allowed {
				passed += 20
			}
		}
		if most := 50_000 + int64(time.Since(began)/(100*time.Microsecond)); passed < 49_500 || passed > most {
			s.Errorf("%d tokens passed, want 49500 to %d", passed, most)
		}
	})
}

func TestBlockEndsLeases(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		l, q := heat(s)
		if err := s.Replicas[1].Block(s.Context(), q.rule, q.key, time.Minute); err != nil {
			s.Fatal(err)
		}
		blocked := time.Now()
		time.Sleep(100 * time.Millisecond)
		for _, a := range l.end().where(allowed) {
			if after := a.sent.Sub(blocked); after > 50*time.Millisecond || after > 0 && a.asker != s.Replicas[2] {
				s.Fatalf("%s admits a request %v after the block", a.asker.Name(), after)
			}
		}
	})
}

func TestALeaseIsNoDebtUnderALowerLimit(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		l, q := heat(s)
		l.end()
		if left := s.Replicas[1].Left(bucket.MustRule("hot", "100/minute"), q.key); left < 95 {
			s.Errorf("%d of 100 tokens are left", left)
		}
	})
}
