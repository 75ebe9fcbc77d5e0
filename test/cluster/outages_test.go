package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// A client uses half of its limit, also while its replica is cut off for minutes. Nothing is denied
// after the repair.
func TestOutageLeavesNoDebt(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		worker := s.Start(1, asksOnly)[0]
		s.Settle()
		var rules []*bucket.Rule
		for _, algorithm := range []string{"", " fixed", " sliding", " log", " leaky"} {
			rules = append(rules, bucket.MustRule("api"+fmt.Sprint(len(rules)), "60/minute"+algorithm))
		}
		use := func(d time.Duration) (denials int) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Second) {
				for _, rule := range rules {
					if !worker.MustTake(rule, "client", 1).Allowed {
						denials++
					}
				}
			}
			return denials
		}
		s.Net.Partition(sim.Hosts(s.Replicas[:2]), sim.Hosts(s.Replicas[2:]))
		use(6 * time.Minute)
		s.Net.HealAll()
		s.SettleWithin(time.Minute, s.Replicas...)
		if denials := use(time.Minute); denials > 0 {
			t.Errorf("%d requests are denied after the repair", denials)
		}
	})
}

// A worker is cut off from five replicas, which go on admitting requests. Its share stays a sixth.
func TestSharesDontGrowWhenTheViewShrinks(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 5, func(s *sim.Cluster) {
		worker := s.Start(1, asksOnly)[0]
		s.Settle()
		s.Net.Partition(sim.Hosts(s.Replicas[:5]), sim.Hosts(s.Replicas[5:]))
		time.Sleep(3 * time.Minute)
		rule, admitted := bucket.MustRule("api", "600/day"), 0
		for range 600 {
			if worker.MustTake(rule, "key", 1).Allowed {
				admitted++
			}
		}
		if admitted != 100 {
			t.Errorf("the share admits %d requests", admitted)
		}
	})
}

// A machine with two of three replicas dies. The survivor decides by its copies.
func TestLoneSurvivorKeepsBlocks(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		zone := func(name string) sim.Option { return func(c *cluster.Config) { c.Zone = name } }
		survivor, dying := s.Start(1, zone("a"))[0], s.Start(2, zone("b"))
		s.Settle()
		rule := bucket.MustRule("api", "60/minute")
		for i := range 100 {
			setup.Must(s, survivor.Block(s.Context(), rule, fmt.Sprint(i), time.Hour))
		}
		time.Sleep(time.Second)
		s.Crash(dying[0])
		s.Crash(dying[1])
		for i := range 300 {
			if d := survivor.MustTake(rule, fmt.Sprint(i%100), 1); d.Allowed {
				s.Fatalf("request %d: Take() = %+v, want denied", i, d)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// A deploy with a wrong secret is stuck at its first pod, and a second one appears. They meet, but
// neither gets ready.
func TestReplicasThatMostSeedsRejectAreNotReady(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		for i := range 5 {
			s.Seeds = append(s.Seeds, s.Host(i+1).Addr()+sim.GossipPort)
		}
		old := s.Start(3, secret(ours))
		s.Settle()
		first := s.Start(1, secret(theirs))[0]
		time.Sleep(20 * time.Second)
		second := s.Start(1, secret(theirs))[0]
		for range 600 {
			time.Sleep(100 * time.Millisecond)
			if first.Ready() || second.Ready() {
				s.Fatalf("a replica with the wrong secret is ready")
			}
		}
		if !second.Sees([]*sim.Replica{first, second}) || !second.Log.Has("most seeds that answer have another Secret") {
			t.Error("the new replicas haven't met, or don't say why they aren't ready")
		}
		s.SettleWithin(0, old...)
	})
}

// A timeout doesn't say that a seed has changed its mind. But one that stays silent is gone.
func TestRejectionOutlastsAShortSilence(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		seed := s.Replicas[0]
		stranger := s.Start(1, secret(theirs))[0]
		time.Sleep(5 * time.Second)
		s.Crash(seed)
		time.Sleep(20 * time.Second)
		if stranger.Ready() {
			t.Error("a timeout has made a rejected replica ready")
		}
		time.Sleep(time.Minute)
		if !stranger.Ready() {
			t.Error("a seed that is long gone keeps the replica from getting ready")
		}
	})
}

// The owner's window ends during an outage. Late charges from that window don't count in the next.
func TestLateChargesOpenNoWindow(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		worker, rule := s.Start(1, asksOnly)[0], bucket.MustRule("api", "60/minute fixed")
		s.Settle()
		for _, r := range s.Replicas[:2] { // the age of the first request on a connection is unknown
			worker.Left(rule, r.KeyOf(rule, 0))
		}
		worker.MustTake(rule, "client", 1)
		time.Sleep(50 * time.Second)
		s.Net.Partition(sim.Hosts(s.Replicas[:2]), sim.Hosts(s.Replicas[2:]))
		worker.MustTake(rule, "client", 20)
		time.Sleep(12 * time.Second)
		s.Calm()
		s.Settle()
		time.Sleep(time.Second)
		wantLeft(s, worker, rule, "client", 60)
	})
}

// The owner of a job is killed. The next one waits for the slow worker that runs the job.
func TestJobOfASlowWorkerRunsOnce(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		workers, rule := s.Start(2, asksOnly), bucket.MustRule("job", "1 concurrent")
		s.Settle()
		key := s.Replicas[2].KeyOf(rule, 0)
		release, _, _ := workers[0].AcquireWait(s.Context(), rule, key)
		defer release()
		workers[0].Host.SetDelay(150 * time.Millisecond)
		s.Kill(s.Replicas[2])
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		if _, _, err := workers[1].AcquireWait(ctx, rule, key); err == nil {
			t.Error("the job runs twice")
		}
	})
}

// A worker has asked nobody since the keys have moved. Then their former owner falls silent.
func TestFormerOwnerIsNotNeeded(t *testing.T) {
	sim.RunReplicas(t, 1, func(s *sim.Cluster) {
		former, worker := s.Replicas[0], s.Start(1, asksOnly)[0]
		s.Settle()
		owner, rule := s.Start(1)[0], bucket.MustRule("job", "1 concurrent")
		s.Settle()
		time.Sleep(5 * time.Second)
		s.Net.Hush(worker.Host, former.Host)
		release, d, err := worker.Acquire(s.Context(), rule, owner.KeyOf(rule, 0))
		defer release()
		if d.Degraded || err != nil {
			t.Errorf("Acquire() = %+v, %v; want the owner's decision", d, err)
		}
		s.Net.HealAll()
	})
}
