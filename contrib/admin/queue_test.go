package admin_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/test/sim"
)

// withWaiters runs a test on the page of one replica, while callers of acme wait at another.
func withWaiters(t *testing.T, text string, callers int, test func(s *server)) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		rule := bucket.MustRule("provider", text)
		ctx, cancel := context.WithCancel(c.Context())
		var workers sync.WaitGroup
		defer workers.Wait()
		defer cancel()
		for range callers {
			workers.Go(func() {
				if _, hasSlots := rule.Concurrent(); hasSlots {
					_, _, _ = c.Replicas[0].AcquireLeaseWait(ctx, rule, "acme", time.Hour)
				} else {
					_, _ = c.Replicas[0].Wait(ctx, rule, "acme", 1)
				}
			})
		}
		time.Sleep(12*time.Second - 100*time.Millisecond)
		test(serverOn(c.T, c.Replicas[1].Node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }}))
	})
}

func TestLookUpShowsTheQueue(t *testing.T) {
	const queue = "Waiting for a turn: 30 callers. A new one would wait about 30 min 49 s."
	withWaiters(t, "60/hour burst 1", 31, func(s *server) {
		acme := form("rule", "provider", "key", "acme", "limit", "120/hour", "until", "1h")
		lookUp := form("rule", "provider", "key", "acme")
		page := s.browse("/peek", lookUp)
		s.wantSummary(page, "warn: key acme, only the rule provider Callers wait under provider.")
		s.want(page, queue)
		s.wantNot(page, "Denied")
		s.wantNot(page, "debt")

		for _, mode := range []string{"shadow", "off"} {
			s.ask("POST", "/mode", form("all", "rules", "mode", mode, "until", "1h"))
			page = s.browse("/peek", lookUp)
			s.want(page, "Callers wait under provider.")
			s.want(page, queue)
		}
		s.endAll("")

		page = s.confirm("/limit", acme)
		s.wantResult(page, "good", "has 120 per hour")
		s.want(page, "A new one would wait about 15 min")
		s.want(s.confirm("/limit", form("rule", "provider", "key", "acme", "limit", "9000/hour burst 99", "until", "1h")), "callers in line, who will go within seconds")

		s.ask("POST", "/block", acme)
		s.wantCards(s.browse("/peek", lookUp), "provider bad: Denied. The key is blocked")
	})
}

func TestLookUpShowsWhoWaitsForASlot(t *testing.T) {
	withWaiters(t, "2 concurrent", 5, func(s *server) {
		page := s.browse("/peek", form("rule", "provider", "key", "acme"))
		s.wantCards(page, "provider warn: 2 of 2 slots used, 0 left.")
		s.want(page, "Waiting for a slot: 3 callers, the first for 12 s so far.")
	})
}

func TestRaiseOfAQueueWarnsOfNoDenial(t *testing.T) {
	for _, callers := range []int{2, 31} {
		t.Run(fmt.Sprint(callers, " callers"), func(t *testing.T) {
			withWaiters(t, "6/minute burst 1", callers, func(s *server) {
				question := s.browse("/limit", form("rule", "provider", "key", "acme", "limit", "60/minute", "until", "1h"))
				s.want(question, "to 60 per minute burst 1")
				s.wantNot(question, "Note that")
			})
		})
	}
}
