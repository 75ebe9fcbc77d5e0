package cluster_test

import (
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/sim"
)

// maxTakeoverDelay includes the probe of a port that doesn't answer, as after a power loss.
const maxTakeoverDelay = promise.MaxTakeoverDelay + 400*time.Millisecond

// A takeover ends in time, whatever else joins, crashes in a loop or vanishes. The new owners know
// the counts, and the requests that run at a worker.
func TestTakeover(t *testing.T) {
	sim.Long(t)
	type event = func(s *sim.Cluster, owner *sim.Replica)
	nothing := func(*sim.Cluster, *sim.Replica) {}
	join := func(s *sim.Cluster, _ *sim.Replica) { time.Sleep(1300 * time.Millisecond); s.Start(1) }
	lateJoin := func(s *sim.Cluster, _ *sim.Replica) { time.Sleep(1700 * time.Millisecond); s.Start(1) }
	visit := func(s *sim.Cluster, _ *sim.Replica) { time.Sleep(300 * time.Millisecond); s.Leave(s.Start(1)[0]) }
	for death, die := range map[string]event{"kill": (*sim.Cluster).Kill, "power loss": (*sim.Cluster).Crash} {
		loop := func(s *sim.Cluster, owner *sim.Replica) { crashInALoop(s, owner, die) }
		for name, tt := range map[string]struct {
			staying, vanishing int // workers
			meanwhile          event
		}{
			"no worker":                  {0, 0, nothing},
			"a worker":                   {1, 0, nothing},
			"join":                       {1, 0, join},
			"visit":                      {1, 0, visit},
			"crash loop":                 {1, 0, loop},
			"workers vanish":             {1, 10, nothing},
			"workers vanish, join":       {1, 10, join},
			"workers vanish, late join":  {1, 10, lateJoin},
			"workers vanish, crash loop": {1, 10, loop},
		} {
			t.Run(death+"/"+name, func(t *testing.T) {
				sim.RunReplicas(t, 4, func(s *sim.Cluster) {
					s.Start(tt.staying, asksOnly)
					owner := s.Replicas[3]
					survivors := s.Others(owner)
					vanishing := s.Start(tt.vanishing, asksOnly)
					time.Sleep(time.Second) // this is cheaper than frequent polls of so many members
					s.Settle()
					usedUp := exhaust(owner, bucket.MustRule("api", "20/day"), 24)
					jobs := startJobs(s, survivors[len(survivors)-1], owner, 12) // at the worker, if there is one
					for _, worker := range vanishing {
						die(s, worker)
					}
					time.Sleep(time.Second)

					die(s, owner)
					var wg sync.WaitGroup
					for _, job := range jobs {
						wg.Go(func() { checkSlotStaysTaken(s, survivors[0], job, maxTakeoverDelay) })
					}
					wg.Go(func() { checkTakenOver(s, survivors, usedUp) })
					tt.meanwhile(s, owner)
					wg.Wait()
				})
			})
		}
	}
}

// A crash loop leaves incarnations that gossip still takes for alive. If another replica then crashes,
// gossip waits for their confirmations, and only the roll call keeps the takeover short.
func TestTakeoverAfterCrashLoop(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		looping := s.Replicas[2]
		for i := range 12 {
			s.Kill(looping)
			time.Sleep(300 * time.Millisecond)
			looping = s.Replace(looping, s.Host(100+i))
			time.Sleep(100 * time.Millisecond)
		}
		s.Settle()
		s.Crash(s.Replicas[0])
		s.Logf("the takeover took %v", s.SettleWithin(maxTakeoverDelay, s.Replicas...))
	})
}

// crashInALoop starts successors of a replica for the time of a takeover. Each dies before it is
// ready.
func crashInALoop(s *sim.Cluster, r *sim.Replica, die func(*sim.Cluster, *sim.Replica)) {
	for i := range 3 {
		time.Sleep(time.Second)
		r = s.Replace(r, s.Host(100+i))
		time.Sleep(100 * time.Millisecond)
		die(s, r)
	}
}

// startJobs takes the only slot of n of the owner's keys, for good.
func startJobs(s *sim.Cluster, runner, owner *sim.Replica, n int) (jobs []loadRequest) {
	rule := bucket.MustRule("job", "1 concurrent; policy deny")
	for i := range n {
		key := owner.KeyOf(rule, i)
		if _, d, err := runner.Acquire(s.Context(), rule, key); err != nil || !d.Allowed {
			s.Fatalf("%s has no slot: %+v, %v", runner.Name(), d, err)
		}
		jobs = append(jobs, loadRequest{rule, key})
	}
	return jobs
}

// checkSlotStaysTaken asks often, because the next renewal of the slot would tell an ignorant
// owner.
func checkSlotStaysTaken(s *sim.Cluster, rival *sim.Replica, job loadRequest, takeover time.Duration) {
	for crashed := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		after := time.Since(crashed)
		_, d, err := rival.Acquire(s.Context(), job.rule, job.key)
		isOver := after >= takeover
		if err != nil || d.Allowed || isOver && d.Degraded {
			s.Errorf("Acquire, %v after the crash: %+v, %v", after, d, err)
		}
		if isOver {
			return
		}
	}
}

// checkTakenOver waits for the time of a takeover. Then each requester must get an owner's denial for
// each key.
func checkTakenOver(s *sim.Cluster, requesters []*sim.Replica, usedUp []loadRequest) {
	time.Sleep(maxTakeoverDelay)
	var wg sync.WaitGroup
	for _, requester := range requesters {
		for _, req := range usedUp {
			wg.Go(func() {
				if d := requester.MustTake(req.rule, req.key, 1); d.Allowed || d.Degraded {
					s.Errorf("Take(%q) at %s = %+v, want denied by the owner", req.key, requester.Name(), d)
				}
			})
		}
	}
	wg.Wait()
}

// With a long timeout, the wait for a vanished worker outlasts the lifetime of a slot without a
// renewal.
func TestSlotsOutlastALongCensus(t *testing.T) {
	sim.Long(t)
	const timeout = time.Second
	patient := func(c *cluster.Config) { c.RequestTimeout = timeout }
	for name, runner := range map[string]int{"member": 1, "worker": 4} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				members := s.Start(4, patient)
				s.Settle()
				workers := s.Start(2, patient, asksOnly)
				time.Sleep(3 * time.Second)
				s.Settle()
				jobs := startJobs(s, s.Replicas[runner], members[3], 12)
				s.Crash(members[3])
				var wg sync.WaitGroup
				for _, job := range jobs {
					wg.Go(func() { checkSlotStaysTaken(s, members[0], job, 16*timeout) })
				}
				time.Sleep(2 * timeout)
				s.Crash(workers[1])
				wg.Wait()
			})
		})
	}
}
