package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// exhaust takes all 20 tokens of n keys that the replica owns, and waits until the standbys have
// the copies.
func exhaust(r *sim.Replica, rule *bucket.Rule, n int) (requests []loadRequest) {
	for i := range n {
		requests = append(requests, loadRequest{rule, r.KeyOf(rule, i)})
		r.MustTake(rule, requests[i].key, 20)
	}
	time.Sleep(3 * sim.CopyDelay)
	return requests
}

// After a crash the standby needs some round trips to become the owner. Meanwhile the copy decides,
// and no local share: a local share would begin with new tokens.
func TestExhaustedKeysStayExhaustedDuringAClaim(t *testing.T) {
	sim.Long(t)
	for _, oneWay := range []time.Duration{3 * time.Millisecond, 7 * time.Millisecond} {
		t.Run(fmt.Sprint(oneWay), func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				rule, owner := bucket.MustRule("api", "20/day"), s.Replicas[0]
				requests := exhaust(owner, rule, 4)
				s.Net.SetLatency(oneWay)
				s.Kill(owner)
				time.Sleep(sim.CopyDelay)
				l := startLoad(s, 15*time.Millisecond, requests...)
				s.Settle()
				if passed := l.end().where(allowed); len(passed) > 0 {
					t.Errorf("%d requests passed, want 0; the first: %+v", len(passed), passed[0])
				}
			})
		})
	}
}

// Only an owner sends the copy to a new standby. So if the members change before gossip has noticed
// a crash, the ring names replicas without the copy. The former standby must decide, and no local
// share.
func TestExhaustedKeysStayExhaustedIfChangesOverlap(t *testing.T) {
	sim.Long(t)
	const pause = 300 * time.Millisecond
	for name, happen := range map[string]func(*sim.Cluster, *sim.Replica){
		"kill, restart":  func(s *sim.Cluster, r *sim.Replica) { s.Kill(r); time.Sleep(pause); s.Replace(r, s.Host(9)) },
		"crash, restart": func(s *sim.Cluster, r *sim.Replica) { s.Crash(r); time.Sleep(pause); s.Replace(r, s.Host(9)) },
		"kill, join":     func(s *sim.Cluster, r *sim.Replica) { s.Kill(r); time.Sleep(pause); s.Start(1) },
		"join, kill":     func(s *sim.Cluster, r *sim.Replica) { s.Start(1); time.Sleep(80 * time.Millisecond); s.Kill(r) },
		"kill, leave":    func(s *sim.Cluster, r *sim.Replica) { s.Kill(r); time.Sleep(pause); s.Leave(s.Replicas[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 4, func(s *sim.Cluster) {
				rule, owner := bucket.MustRule("api", "20/day; penalty 1000000/day"), s.Replicas[3] // a penalty prevents cached denials
				requests := exhaust(owner, rule, 12)
				l := startLoad(s, 40*time.Millisecond, requests...)
				happen(s, owner)
				s.Settle()
				if passed := l.end().where(allowed, askedAt(s.Replicas)); len(passed) > 0 {
					t.Errorf("%d requests passed, the first after %v", len(passed), passed[0].sent.Sub(l.began))
				}
			})
		})
	}
}

// No request has noticed the crash before the join. So each requester still waits for the owner when
// the new standby answers without a decision.
func TestFormerStandbyDecidesWhileTheOwnerIsAwaited(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 4, func(s *sim.Cluster) {
		rule, owner := bucket.MustRule("api", "20/day"), s.Replicas[3]
		requests := exhaust(owner, rule, 12)
		s.Crash(owner)
		s.Start(1)
		time.Sleep(500 * time.Millisecond)
		l := startLoad(s, 40*time.Millisecond, requests...)
		s.Settle()
		if passed := l.end().where(allowed); len(passed) > 0 {
			t.Errorf("%d requests passed, the first after %v", len(passed), passed[0].sent.Sub(l.began))
		}
	})
}

// The host of an owner is switched off. After twice the timeout, no request waits for the owner any
// more.
func TestRequestsNoticeACrash(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, owner := bucket.MustRule("api", "1000/second fixed"), s.Replicas[0]
		key := owner.KeyOf(rule, 0)
		s.Crash(owner)
		l := startLoad(s, 10*time.Millisecond, loadRequest{rule, key})
		time.Sleep(time.Second)
		waited := l.end().where(func(a *answer) bool { return a.returned.Sub(a.sent) > sim.HedgeDelay })
		if len(waited) == 0 {
			s.Fatal("no request has waited")
		}
		if last := waited[len(waited)-1].returned.Sub(l.began); last > 2*sim.RequestTimeout {
			s.Errorf("requests wait until %v after the crash", last)
		}
	})
}
