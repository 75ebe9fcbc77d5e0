package admin_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/test/sim"
)

// The first lines.
const healthy, degraded, failing = "<h2>Healthy</h2>", "<h2>Degraded</h2>", "<h2>Failing</h2>"
const healthyIfStopped = "<h2>Healthy, if the lost members have stopped</h2>"

func TestSurvivedCrashIsHistory(t *testing.T) {
	sim.Long(t)
	for name, end := range map[string]func(*sim.Cluster, *sim.Replica){"kill": (*sim.Cluster).Kill, "power loss": (*sim.Cluster).Crash} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				victim, page := s.Replicas[0], serverOn(s.T, s.Replicas[1].Node, admin.Options{})
				key := victim.KeyOf(page.rules[0], 0)
				end(s, victim)
				page.take(key)
				page.want(page.ask("GET", "/", nil), degraded)
				time.Sleep(20 * time.Second)
				if name == "kill" {
					page.want(page.ask("GET", "/", nil), healthyIfStopped)
				} else {
					page.want(page.ask("GET", "/", nil), "No contact with 10.0.0.1")
				}
				s.Join()
				s.Settle()
				w := page.ask("GET", "/", nil)
				page.want(w, healthy)
				page.want(w, "1 member crashed or cut off in the last hour; 1 degraded decision")
				page.wantNot(w, "possibly lost")
			})
		})
	}
}

// The larger side has lost nothing and decides exactly, but the alert for a split pages.
func TestNoSideOfASplitIsHealthy(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		s.Net.Partition(sim.Hosts(s.Replicas[:2]), sim.Hosts(s.Replicas[2:]))
		time.Sleep(2 * time.Minute)
		for _, r := range s.Replicas {
			page := serverOn(s.T, r.Node, admin.Options{})
			page.want(page.ask("GET", "/", nil), degraded)
		}
	})
}

// A firewall that rejects connections makes each side of a split look killed to the other.
func TestSplitBehindARejectingFirewall(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		for _, r := range s.Replicas {
			r.Host.BlockPackets()
			r.Host.RefuseStreams(true)
		}
		s.Net.Reset(s.Replicas[0].Host, s.Replicas[1].Host)
		time.Sleep(2 * time.Minute)
		for _, r := range s.Replicas {
			page := serverOn(s.T, r.Node, admin.Options{})
			page.want(page.ask("GET", "/", nil), healthyIfStopped)
		}
	})
}

func TestFirstLineFollowsDegradedDecisions(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		page, slow := serverOn(s.T, s.Replicas[0].Node, admin.Options{}), s.Replicas[1]
		for i := range 2 {
			key := slow.KeyOf(page.rules[0], i)
			slow.Pause()
			page.take(key)
			slow.Resume()
			time.Sleep(5 * time.Second)
			page.want(page.ask("GET", "/", nil), degraded)
			time.Sleep(10 * time.Second)
			page.want(page.ask("GET", "/", nil), healthy)
			time.Sleep(3 * time.Minute)
		}
		page.want(page.ask("GET", "/", nil), degraded) // ShoalDegraded has begun to page
		time.Sleep(2 * time.Minute)
		page.want(page.ask("GET", "/", nil), healthy)
	})
}

func TestFirstLineNamesTheCause(t *testing.T) {
	for want, option := range map[string]sim.Option{
		healthy:                          func(*cluster.Config) {},
		"nothing listens at the address": func(c *cluster.Config) { c.Seeds = []string{"10.0.0.1:7947"} },
		"has another Secret or Cluster":  func(c *cluster.Config) { c.Cluster = "other" },
	} {
		t.Run(want, func(t *testing.T) {
			sim.RunReplicas(t, 1, func(s *sim.Cluster) {
				page := serverOn(s.T, s.Start(1, option)[0].Node, admin.Options{})
				time.Sleep(5 * time.Second)
				page.want(page.ask("GET", "/", nil), want)
				if want != healthy {
					page.want(page.ask("GET", "/", nil), failing)
				}
			})
		})
	}
}

// A replica that connects to the others, while they can't connect to it, says so itself.
func TestClosedPort(t *testing.T) {
	const onPage, inLog = "none of them is connected to it", "none of them connects to it"
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		host := s.Host(2)
		host.RefuseStreams(true)
		r := s.StartOn(host, func(c *cluster.Config) { c.AskOnly = true }) // it waits for no partitions
		page := serverOn(s.T, r.Node, admin.Options{})
		check := func(text string, isReady bool, warnings int) {
			s.Helper()
			page.want(page.ask("GET", "/", nil), text)
			if r.Node.Ready() != isReady || strings.Count(r.Log.String(), inLog) != warnings {
				s.Errorf("ready: %v, want %v, and %d warnings in:\n%s", r.Node.Ready(), isReady, warnings, r.Log)
			}
		}
		time.Sleep(2 * time.Second)
		check(onPage, false, 0)
		time.Sleep(25 * time.Second)
		check(onPage, false, 1)

		host.RefuseStreams(false)
		time.Sleep(10 * time.Second)
		check(healthy, true, 1)

		host.RefuseStreams(true)
		s.Net.Reset(host, s.Replicas[0].Host)
		time.Sleep(time.Minute)
		check(onPage, true, 2) // a ready replica stays in service
		if s.Replicas[0].Log.Has(inLog) {
			s.Error("the other replica blames its own port")
		}
	})
}

// The page reports full memory while it affects decisions, and not for as long as shared buckets
// remain.
func TestFirstLineNamesFullMemory(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.Start(1, func(c *cluster.Config) { c.MaxMemory = 1 << 20 })[0]
		s.Settle()
		rule := bucket.MustRule("api", "1/day")
		for i := range 20_000 {
			r.MustTake(rule, strconv.Itoa(i), 1)
		}
		time.Sleep(time.Minute + time.Second) // until the sweep
		page := serverOn(s.T, r.Node, admin.Options{})
		page.want(page.ask("GET", "/", nil), "The memory for buckets is full")
		page.want(page.ask("POST", "/peek", form("exact", "19999"), "Accept", "text/html"), "the key shares a bucket with others")

		for i := range 1000 {
			r.MustReset(rule, strconv.Itoa(i))
		}
		time.Sleep(7 * time.Minute)
		if m := r.Metrics().Buckets; m.Shared == 0 {
			s.Fatalf("Metrics().Buckets = %+v, want shared buckets that remain", m)
		}
		page.want(page.ask("GET", "/", nil), "Healthy")
	})
}

func TestFirstLineNamesLogsWithoutRoom(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.Start(1, func(c *cluster.Config) { c.MaxMemory = 1 << 20 })[0]
		s.Settle()
		rule := bucket.MustRule("api", "1000/day log")
		for _, tokens := range []int64{16, 900, 1} {
			for i := range 1000 {
				r.MustTake(rule, strconv.Itoa(i), tokens)
			}
		}
		time.Sleep(2 * time.Minute)
		page := serverOn(s.T, r.Node, admin.Options{})
		page.want(page.ask("GET", "/", nil), "The memory for buckets is full")
		time.Sleep(5 * time.Minute)
		page.want(page.ask("GET", "/", nil), "Healthy")
	})
}

// A standalone replica has no timer while it is idle, and still forgets that a rule was off.
func TestFirstLineNamesRuleThatIsOff(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		page := serverOn(s.T, r.Node, admin.Options{})
		time.Sleep(time.Hour)
		r.MustTake(bucket.MustRule("api", "1/day; mode off"), "alice", 1)
		time.Sleep(5 * time.Second)
		page.want(page.ask("GET", "/", nil), "rules that were off skipped 1 check,")
		time.Sleep(2 * time.Minute)
		page.want(page.ask("GET", "/", nil), "This replica counts alone")
		time.Sleep(5 * time.Minute)
		if off := r.Status().Recent.Off; off != 0 {
			s.Errorf("%d recent decisions are off", off)
		}
	})
}
