package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A charge lies at some edge of a minute, and is refunded 10 s into the next minute. Whoever asks, and
// whatever happens in between, each limit must end as if the owner had done it all, without any move.
func TestRefundAtTheEdgesOfWindows(t *testing.T) {
	sim.Long(t)
	want := refundAtEdges(t, byOwner, ownerStays)
	for _, route := range []refundRoute{byRequester, byText} {
		for _, event := range []refundEvent{ownerStays, ownerLeaves, ownerCrashes, refundIsReported} {
			for name, used := range refundAtEdges(t, route, event) {
				for i := range used {
					// The weight of a sliding window shifts by a token with each move.
					if diff := used[i] - want[name][i]; diff < -1 || diff > 1 {
						t.Errorf("%s, %s: %s: used = %v, want %v", route, event, name, used, want[name])
					}
				}
			}
		}
	}
}

// refundRoute says who makes a charge, and who refunds it.
type refundRoute string

const (
	byOwner     refundRoute = "by the owner"
	byRequester refundRoute = "by another replica"
	byText      refundRoute = "as text, at a third replica whose clock is ahead"
)

// refundEvent is what happens between a charge and its refund.
type refundEvent string

const (
	ownerStays       refundEvent = "the owner stays"
	ownerLeaves      refundEvent = "the owner leaves"
	ownerCrashes     refundEvent = "the owner crashes"
	refundIsReported refundEvent = "the refund goes in a report"
)

// edgeCase is a charge under a rule, at some time after the start of a minute.
type edgeCase struct {
	rule    *bucket.Rule
	at      time.Duration
	isFirst bool // the key has no earlier charge
}

func edgeCases() (cases []edgeCase) {
	const ms = time.Millisecond
	for i, text := range []string{
		"100/minute fixed", "100/minute fixed aligned", "100/minute sliding", "100/minute sliding aligned", "100/minute log",
		"100/minute fixed aligned; 1000/day fixed", "100/day fixed; 500/minute fixed", "100/minute fixed; 200/hour sliding",
	} {
		rule := bucket.MustRule(fmt.Sprint("api", i), text)
		for _, at := range []time.Duration{30 * time.Second, time.Minute - 200*ms, time.Minute - 40*ms, time.Minute - 2*ms, time.Minute + 2*ms} {
			cases = append(cases, edgeCase{rule, at, true}, edgeCase{rule, at, false})
		}
	}
	return cases
}

// refundAtEdges plays all edge cases at once, and returns for each the usage under each limit.
func refundAtEdges(t *testing.T, route refundRoute, event refundEvent) map[string][]int64 {
	var mu sync.Mutex
	results := map[string][]int64{}
	play := func(s *sim.Cluster) {
		story := newEdgeStory(s, route)
		var all sync.WaitGroup
		for i, c := range edgeCases() {
			key := story.owner.KeyOf(c.rule, i)
			all.Go(func() {
				used := story.chargeAndRefund(c, key)
				mu.Lock()
				defer mu.Unlock()
				results[fmt.Sprintf("%q at %v, first %t", c.rule.Text(), c.at, c.isFirst)] = used
			})
		}
		story.cause(event)
		all.Wait()
	}
	// A simulation runs in parallel, so only an outer subtest waits for it.
	t.Run(string(route), func(t *testing.T) { t.Run(string(event), func(t *testing.T) { sim.RunReplicas(t, 3, play) }) })
	return results
}

type edgeStory struct {
	*sim.Cluster
	owner, requester, settler *sim.Replica
	way                       time.Duration // from the requester to the owner
	start                     time.Time     // of a minute
}

const edgeRefundTime = 70 * time.Second

func newEdgeStory(s *sim.Cluster, route refundRoute) *edgeStory {
	const distance = 10 * time.Millisecond
	for i, r := range s.Replicas {
		s.Net.SetDistance(r.Host, s.Replicas[(i+1)%3].Host, distance)
	}
	story := &edgeStory{s, s.Replicas[0], s.Replicas[1], s.Replicas[1], sim.Latency + distance, time.Now().Truncate(time.Minute).Add(2 * time.Minute)}
	switch route {
	case byOwner:
		story.requester, story.settler, story.way = story.owner, story.owner, 0
	case byText:
		story.settler = s.Replicas[2]
		story.settler.Clock.Step(55 * time.Millisecond)
	}
	return story
}

func (s *edgeStory) sleepUntil(d time.Duration) { time.Sleep(time.Until(s.start.Add(d))) }

func (s *edgeStory) chargeAndRefund(c edgeCase, key string) (used []int64) {
	s.sleepUntil(0)
	if !c.isFirst {
		s.owner.MustTake(c.rule, key, 1)
	}
	// Another request uses the next window, so a refund into the wrong window shows.
	time.AfterFunc(time.Until(s.start.Add(time.Minute+5*time.Millisecond)), func() { s.owner.MustTake(c.rule, key, 20) })
	s.sleepUntil(c.at - s.way)
	receipt := s.requester.MustTake(c.rule, key, 40).Receipt
	if s.settler != s.requester {
		var err error
		if receipt, err = s.settler.ParseReceipt(c.rule, key, s.requester.FormatReceipt(receipt)); err != nil {
			s.Error(err)
		}
	}
	s.sleepUntil(edgeRefundTime)
	s.settler.MustRefund(receipt)
	s.sleepUntil(edgeRefundTime + 10*time.Second)
	usage, err := s.settler.Usage(s.Context(), c.rule, key)
	if err != nil {
		s.Error(err)
	}
	for _, l := range usage.Limits {
		used = append(used, l.Used)
	}
	return used
}

func (s *edgeStory) cause(event refundEvent) {
	s.sleepUntil(61 * time.Second)
	switch event {
	case ownerLeaves:
		s.Leave(s.owner)
	case ownerCrashes:
		s.Kill(s.owner)
	case refundIsReported:
		s.sleepUntil(edgeRefundTime - 50*time.Millisecond)
		hushBriefly(s.Cluster, s.settler)
	}
}
