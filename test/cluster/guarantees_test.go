package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
	"github.com/shoal-dev/shoal/test/simnet"
)

// situation is a row in the table of guarantees (docs/guarantees.md). All numbers are tokens.
type situation struct {
	name   string
	happen func(s *sim.Cluster) // requests continue meanwhile
	// over is how much more than burst + rate·t may pass, for some time.
	over int64
	// early is how often a key may be denied although less was asked than the limit allows,
	// because charges without the owner come all at once.
	early int
	// forgotten is how much may pass without a charge, and lost how much may be charged although
	// the request was denied or had no answer.
	forgotten, lost int64
	// slow says that the owner's decision may need more than half of the time.
	slow bool
}

// busyRate and busyBurst are the limit of the keys that are asked for too much.
const busyRate, busyBurst = 100, 20

var situations = []situation{
	{name: "stable members", happen: func(s *sim.Cluster) { time.Sleep(time.Second) }},
	{name: "join", happen: func(s *sim.Cluster) { s.Join() }},
	{name: "leave", happen: func(s *sim.Cluster) { s.Leave(s.Any()) }},
	{name: "rolling restart", happen: func(s *sim.Cluster) {
		for _, r := range s.Replicas {
			s.Restart(r)
			s.Settle()
		}
	}},
	{name: "broken streams and late messages", happen: func(s *sim.Cluster) {
		time.Sleep(time.Second) // only a stream older than 1 s is replaced at once
		for range 2 {
			for i, a := range s.Replicas {
				for _, b := range s.Replicas[:i] {
					s.Net.SetLatency(s.Between(0, 1500*time.Microsecond)) // a new stream needs four round trips
					time.Sleep(s.Between(150*time.Millisecond, 250*time.Millisecond))
					s.Net.Reset(a.Host, b.Host)
				}
			}
		}
	}},
	{name: "late messages, join and leave", happen: func(s *sim.Cluster) {
		s.Net.SetLatency(1500 * time.Microsecond)
		s.Join()
		s.Leave(s.Replicas[0])
	}},
	{name: "lost packets and a join", happen: func(s *sim.Cluster) { s.Net.SetLoss(0.1); s.Join() }},
	{name: "one link is cut", happen: func(s *sim.Cluster) {
		s.Net.Cut(s.Replicas[0].Host, s.Replicas[1].Host)
		time.Sleep(5 * time.Second)
	}, slow: true},
	{name: "silent owner", happen: func(s *sim.Cluster) {
		for _, r := range s.Replicas[1:] {
			s.Net.Hush(s.Replicas[0].Host, r.Host)
		}
		time.Sleep(time.Second)
	}, over: busyBurst + 2*busyRate, early: 100},
	{name: "all replicas are silent", happen: func(s *sim.Cluster) {
		for i, a := range s.Replicas {
			for _, b := range s.Replicas[:i] {
				s.Net.Hush(a.Host, b.Host)
			}
		}
		time.Sleep(time.Second)
	}, over: busyBurst + 2*busyRate, early: 100},
	{name: "busy machines", happen: func(s *sim.Cluster) {
		for range 20 {
			s.Any().Host.SetDelay(s.Between(0, 40*time.Millisecond))
			time.Sleep(50 * time.Millisecond)
		}
	}, over: busyBurst + 2*busyRate, early: 100},
	{name: "killed owner", happen: func(s *sim.Cluster) { s.Kill(s.Replicas[0]) }, over: 20, forgotten: 60, lost: 20},
	{name: "crashed owner", happen: func(s *sim.Cluster) { s.Crash(s.Replicas[0]) }, over: 20, forgotten: 60, lost: 20},
	{name: "flood of new keys", happen: func(s *sim.Cluster) {
		// Each bucket takes 9 KB of the 1 MB that a replica has.
		rule := bucket.MustRule("strangers", "1000/day log")
		for i := range 600 {
			s.Any().MustTake(rule, fmt.Sprint("stranger ", i), 1)
			time.Sleep(time.Millisecond)
		}
		s.Join()
	}},
	{name: "split", happen: func(s *sim.Cluster) {
		s.Net.Partition([]*simnet.Host{s.Replicas[0].Host}, sim.Hosts(s.Replicas[1:]))
		time.Sleep(5 * time.Second)
	}, over: busyBurst + 7*busyRate, forgotten: 400, early: 100},
}

// The guarantees hold in both directions, while many callers ask all replicas at once.
//
//   - A key that is asked for too much gets burst + rate·t tokens, not more and not fewer.
//   - A key that is asked for less than its limit is never denied.
//   - Each token that passed is charged once, even if the bucket then has a debt.
func TestGuarantees(t *testing.T) {
	for _, tt := range situations {
		t.Run(tt.name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				s.Start(4, func(c *cluster.Config) { c.MaxMemory = 1 << 20 })
				s.Settle()
				var questions []question
				for _, rule := range []*bucket.Rule{
					bucket.MustRule("busy", "100/second burst 20"), bucket.MustRule("calm", "1000/second burst 100"),
					bucket.MustRule("counted", "2400/day"), bucket.MustRule("exhausted", "20/day"),
				} {
					for _, r := range s.Replicas {
						questions = append(questions, question{rule, r.KeyOf(rule, 0)})
					}
				}
				l := startLoad(s, 25*time.Millisecond, questions...)
				time.Sleep(300 * time.Millisecond)
				tt.happen(s)
				s.Calm()
				s.Settle()
				time.Sleep(time.Second)
				all := l.end()
				time.Sleep(time.Second)
				if n := len(all.where(failed)); n > 0 && tt.lost == 0 {
					t.Errorf("%d requests failed", n)
				}
				isBad := late
				if tt.slow {
					isBad = degraded
				}
				if bad := all.where(isBad); len(bad) > 0 && tt.over == 0 {
					t.Errorf("%d of %d decisions are late or degraded: %+v", len(bad), len(all), bad[0])
				}
				for _, q := range questions {
					tt.check(l, q, all.where(about(q)))
				}
			})
		})
	}
}

func (tt situation) check(l *load, q question, as answers) {
	passed, denials := int64(len(as.where(allowed))), as.where(denied)
	switch q.rule.Name() {
	case "busy":
		if over, lack := l.excess(as), l.lack(as); over > tt.over || lack > 2+tt.lost+int64(tt.early) || len(denials) == 0 {
			l.Errorf("%s: %d tokens too many, %d too few, of %d", q.key, over, lack, passed)
		}
	case "calm":
		if len(denials) > tt.early {
			l.Errorf("%s: %d of %d requests were denied: %+v", q.key, len(denials), len(as), denials[0])
		}
	default:
		charged := charged(l.Cluster, q)
		if forgotten := passed - charged; forgotten > tt.forgotten || -forgotten > tt.lost {
			l.Errorf("%s: %d tokens passed, and %d were charged", q.key, passed, charged)
		}
		if over := passed - q.rule.Capacity(); over > tt.over {
			l.Errorf("%s: %d tokens too many", q.key, over)
		}
	}
}

// charged returns the charged tokens of a key, including a debt. The limit must be slow, so that no
// token has come back.
func charged(s *sim.Cluster, q question) int64 {
	d, err := s.Any().Peek(s.Context(), q.rule, q.key, 1)
	if err != nil || d.Degraded {
		s.Errorf("%+v, %v", d, err)
	}
	if d.Allowed {
		return q.rule.Capacity() - d.Remaining - 1 // the decision is that of a request for 1 token
	}
	limit := q.rule.Limits()[0]
	oneToken := limit.Per / time.Duration(limit.Count)
	return limit.Capacity() + int64(d.RetryAfter/oneToken)
}
