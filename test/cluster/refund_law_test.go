package cluster_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// everyQuota has a limit of each algorithm. No token comes back during a test.
var everyQuota = []string{"1000/year", "1000/year leaky", "1000/year fixed", "1000/year sliding", "1000/year log", "1000/month calendar from 15"}

// A refund has its effect, or is counted as ignored, whoever has decided the charge. Here only
// a turn in the standby's queue is a reason to ignore it.
func TestRefundHasItsEffectOrIsCounted(t *testing.T) {
	sim.Long(t)
	for _, path := range []bucket.Path{bucket.PathForwarded, bucket.PathStandby, bucket.PathPolicy, bucket.PathSlack} {
		for name, tt := range map[string]struct {
			after  time.Duration // the charge
			happen func(s *sim.Cluster, owner *sim.Replica)
		}{
			"at once":    {0, func(*sim.Cluster, *sim.Replica) {}},
			"later":      {2 * time.Second, func(*sim.Cluster, *sim.Replica) {}},
			"slow owner": {2 * time.Second, hushBriefly},
			"leave":      {2 * time.Second, (*sim.Cluster).Leave},
			"kill":       {2 * time.Second, (*sim.Cluster).Kill},
			"power loss": {2 * time.Second, (*sim.Cluster).Crash},
			"takeover":   {2 * time.Second, func(s *sim.Cluster, owner *sim.Replica) { s.Kill(owner); s.Settle() }},
		} {
			t.Run(fmt.Sprint(path, "/", name), func(t *testing.T) {
				sim.RunReplicas(t, 3, func(s *sim.Cluster) {
					owner, requester := s.Replicas[0], s.Replicas[1]
					if path == bucket.PathPolicy { // with a copy, the requester would decide as the standby
						requester = s.Start(1, asksOnly)[0]
						s.Settle()
					}
					estimates := chargeEstimates(s, path, requester, owner)
					time.Sleep(tt.after)
					tt.happen(s, owner)
					forAllAtOnce(estimates, func(e *estimate) { e.lower(s, requester) })
					time.Sleep(6 * time.Second)
					var kept int64
					for _, e := range estimates {
						used, served := 1000-requester.Left(e.rule, e.key), usedBefore+e.cost
						mayIgnore := path == bucket.PathStandby && e.Delay > 0
						if used < served || used > served && !mayIgnore {
							s.Errorf("%v: %d tokens are used, and %d were served", e.rule, used, served)
						}
						kept += used - served
					}
					if ignored := allIgnoredRefunds(s); kept > ignored {
						s.Errorf("%d tokens stay charged, and only %d count as ignored", kept, ignored)
					}
				})
			})
		}
	}
}

// estimate is a request that is charged more than it costs.
type estimate struct {
	loadRequest
	bucket.Decision
	cost int64
}

// usedBefore are the tokens of an earlier request, which no refund may free.
const usedBefore = 20

// chargeEstimates charges two keys of each algorithm, and sees to it that the decisions take the
// path.
func chargeEstimates(s *sim.Cluster, path bucket.Path, requester, owner *sim.Replica) (estimates []*estimate) {
	for i, text := range everyQuota {
		if path == bucket.PathSlack {
			if strings.HasSuffix(text, "leaky") || strings.HasSuffix(text, "log") {
				continue // these can't have slack
			}
			text += "; slack 200"
		}
		rule := bucket.MustRule(fmt.Sprint("quota ", i), text)
		for n, cost := range []int64{0, 3} {
			estimates = append(estimates, &estimate{loadRequest: loadRequest{rule, owner.KeyOf(rule, n)}, cost: cost})
		}
	}
	forAllAtOnce(estimates, func(e *estimate) { owner.MustTake(e.rule, e.key, usedBefore) })
	time.Sleep(time.Second)
	switch path {
	case bucket.PathStandby:
		hushBriefly(s, owner)
	case bucket.PathPolicy:
		hushBriefly(s, requester)
	}
	forAllAtOnce(estimates, func(e *estimate) { e.Decision = requester.MustTake(e.rule, e.key, 10) })
	for _, d := range requester.Metrics().Decisions {
		if d.Count > 0 && (d.Path != path || d.Outcome != cluster.Allowed) {
			s.Fatalf("got %+v, want only admissions on the path %v", d, path)
		}
	}
	return estimates
}

// lower changes the charge to the cost.
func (e *estimate) lower(s *sim.Cluster, requester *sim.Replica) {
	var err error
	if e.cost == 0 {
		err = requester.Refund(s.Context(), e.Receipt)
	} else {
		_, err = requester.Settle(s.Context(), e.Receipt, e.cost)
	}
	if err != nil {
		s.Errorf("refunding or settling under %v: %v", e.rule, err)
	}
}

func forAllAtOnce(estimates []*estimate, f func(*estimate)) {
	var wg sync.WaitGroup
	for _, e := range estimates {
		wg.Go(func() { f(e) })
	}
	wg.Wait()
}

// hushBriefly holds up the connections of a replica until they are healed.
func hush(s *sim.Cluster, r *sim.Replica) {
	for _, other := range s.Others(r) {
		s.Net.Hush(r.Host, other.Host)
	}
}

// hushBriefly is hush for twice as long as a request waits.
func hushBriefly(s *sim.Cluster, r *sim.Replica) {
	hush(s, r)
	time.AfterFunc(2*sim.RequestTimeout, s.Net.HealAll)
}
