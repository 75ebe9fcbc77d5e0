package test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// If the owner and the standby crash at once, the buckets are lost: each key gets its burst
// again, once. Keys with a living owner or standby notice nothing.
func TestManyCrashAtOnce(t *testing.T) {
	for _, tt := range []struct {
		crashes, minLost, maxLost int // of 100 keys
	}{{2, 5, 40}, {4, 100, 100}} {
		t.Run(fmt.Sprint(tt.crashes, " of 4"), func(t *testing.T) {
			simulateReplicas(t, 4, func(s *sim) {
				rule := bucket.MustRule("api", "10/day")
				for i := range 100 {
					s.any().take(rule, fmt.Sprint("user ", i), 10)
				}
				time.Sleep(copyTime)
				for _, r := range s.replicas[:tt.crashes] {
					s.kill(r)
				}
				if len(s.replicas) == 0 {
					s.seeds = []string{"10.0.0.5" + gossipPort}
					s.start(2)
				}
				s.settle()
				lost := 0
				for i := range 100 {
					switch left := s.any().left(rule, fmt.Sprint("user ", i)); left {
					case 0:
					case 10:
						lost++
					default:
						t.Errorf("%d of 10 tokens are left", left)
					}
				}
				if lost < tt.minLost || lost > tt.maxLost {
					t.Errorf("%d of 100 keys are lost, want %d to %d", lost, tt.minLost, tt.maxLost)
				}
			})
		})
	}
}

// exhaust takes all 20 tokens of n keys that the replica owns, and waits until the standbys have the copies.
func (r *replica) exhaust(rule *bucket.Rule, n int) (questions []question) {
	for i := range n {
		questions = append(questions, question{rule, r.keyOf(rule, i)})
		r.take(rule, questions[i].key, 20)
	}
	time.Sleep(3 * copyTime)
	return questions
}

// After a crash the standby needs some round trips to become the owner. Meanwhile the copy decides, and no
// local share: a local share would begin with new tokens.
func TestExhaustedKeysStayExhaustedDuringAClaim(t *testing.T) {
	for _, oneWay := range []time.Duration{3 * time.Millisecond, 7 * time.Millisecond} {
		t.Run(fmt.Sprint(oneWay), func(t *testing.T) {
			simulateReplicas(t, 4, func(s *sim) {
				rule, owner := bucket.MustRule("api", "20/day"), s.replicas[0]
				questions := owner.exhaust(rule, 4)
				s.net.SetLatency(oneWay)
				s.kill(owner)
				time.Sleep(copyTime)
				l := s.startLoad(15*time.Millisecond, questions...)
				s.settle()
				if passed := l.end().where(allowed); len(passed) > 0 {
					t.Errorf("%d requests passed: %+v", len(passed), passed[0])
				}
			})
		})
	}
}

// Only an owner sends the copy to a new standby. So if the members change before gossip has noticed a crash, the
// ring names replicas without the copy. The former standby must decide, and no local share.
func TestExhaustedKeysStayExhaustedIfChangesOverlap(t *testing.T) {
	const pause = 300 * time.Millisecond
	for name, happen := range map[string]func(*sim, *replica){
		"kill, restart":  func(s *sim, r *replica) { s.kill(r); time.Sleep(pause); s.replace(r, s.host(9)) },
		"crash, restart": func(s *sim, r *replica) { s.crash(r); time.Sleep(pause); s.replace(r, s.host(9)) },
		"kill, join":     func(s *sim, r *replica) { s.kill(r); time.Sleep(pause); s.start(1) },
		"join, kill":     func(s *sim, r *replica) { s.start(1); time.Sleep(80 * time.Millisecond); s.kill(r) },
		"kill, leave":    func(s *sim, r *replica) { s.kill(r); time.Sleep(pause); s.leave(s.replicas[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			simulateReplicas(t, 4, func(s *sim) {
				rule, owner := bucket.MustRule("api", "20/day; penalty 1000000/day"), s.replicas[3] // a penalty prevents cached denials
				questions := owner.exhaust(rule, 12)
				l := s.startLoad(40*time.Millisecond, questions...)
				happen(s, owner)
				s.settle()
				if passed := l.end().where(allowed, askedAt(s.replicas)); len(passed) > 0 {
					t.Errorf("%d requests passed, the first after %v", len(passed), passed[0].sent.Sub(l.began))
				}
			})
		})
	}
}

// No request has noticed the crash before the join. So each asker still waits for the owner when the new standby
// answers without a decision.
func TestFormerStandbyDecidesWhileTheOwnerIsAwaited(t *testing.T) {
	simulateReplicas(t, 4, func(s *sim) {
		rule, owner := bucket.MustRule("api", "20/day"), s.replicas[3]
		questions := owner.exhaust(rule, 12)
		s.crash(owner)
		s.start(1)
		time.Sleep(500 * time.Millisecond)
		l := s.startLoad(40*time.Millisecond, questions...)
		s.settle()
		if passed := l.end().where(allowed); len(passed) > 0 {
			t.Errorf("%d requests passed, the first after %v", len(passed), passed[0].sent.Sub(l.began))
		}
	})
}

// The host of an owner is switched off. After 0.3 s no request waits for the owner any more.
func TestRequestsNoticeACrash(t *testing.T) {
	simulateReplicas(t, 3, func(s *sim) {
		rule, owner := bucket.MustRule("api", "1000/second fixed"), s.replicas[0]
		key := owner.keyOf(rule, 0)
		s.crash(owner)
		l := s.startLoad(10*time.Millisecond, question{rule, key})
		time.Sleep(time.Second)
		waited := l.end().where(func(a *answer) bool { return a.returned.Sub(a.sent) > slowTime })
		if len(waited) == 0 {
			s.Fatal("no request has waited")
		}
		if last := waited[len(waited)-1].returned.Sub(l.began); last > 300*time.Millisecond {
			s.Errorf("requests wait until %v after the crash", last)
		}
	})
}
