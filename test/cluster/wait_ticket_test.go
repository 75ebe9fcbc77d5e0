package cluster_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// bookTicket books turns until one is too far away to sleep for, and returns its text and its time.
func bookTicket(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule) (ticket string, turn time.Time) {
	s.Helper()
	for {
		booked, err := r.BookTurn(s.Context(), rule, "a", 1)
		if err != nil || !booked.Allowed && !booked.IsBooked {
			s.Fatalf("BookTurn() = %+v, %v; want a turn", booked, err)
		}
		if booked.IsBooked {
			return r.FormatReceipt(booked.Receipt), time.Now().Add(booked.Delay)
		}
	}
}

func parseTicket(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, ticket string) bucket.Receipt {
	s.Helper()
	receipt, err := r.ParseReceipt(rule, "a", ticket)
	if err != nil {
		s.Fatal(err)
	}
	return receipt
}

// Replicas that didn't exist at the booking continue the wait, under each kind of rule.
func TestTicketOutlivesADeploy(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		type waiting struct {
			rule   *bucket.Rule
			ticket string
			turn   time.Time
		}
		var callers []waiting
		for _, text := range []string{ // in the order of their turns
			"1/minute", "1/2m leaky burst 5; policy deny", "1/3m fixed", "1/4m; 900/month calendar in Europe/Berlin; penalty 5/hour", "1/5m sliding",
		} {
			rule := bucket.MustRule(string(rune('a'+len(callers))), text)
			ticket, turn := bookTicket(s, s.Any(), rule)
			callers = append(callers, waiting{rule, ticket, turn})
		}
		s.Deploy()
		for _, c := range callers {
			turn := cluster.Turn{IsBooked: true}
			for turn.IsBooked {
				time.Sleep(turn.RetryAfter)
				r := s.Any()
				var err error
				if turn, err = r.ClaimTurn(s.Context(), c.rule, "a", parseTicket(s, r, c.rule, c.ticket)); err != nil {
					t.Fatal(err)
				}
			}
			if late := time.Since(c.turn); !turn.Allowed || late < 0 || late > time.Second/100 {
				t.Errorf("under %v, ClaimTurn() = %+v, %v after the turn; want it allowed at the turn", c.rule, turn, late)
			}
		}
	})
}

// A ticket frees its own turn, and only once, even at replicas whose clocks would name another one.
func TestTicketIsGivenUpUnderOtherClocks(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule, booker := bucket.MustRule("provider", "1/10s"), s.Replicas[0]
		bookTicket(s, booker, rule)
		ticket, cancelled := bookTicket(s, booker, rule)
		_, last := bookTicket(s, booker, rule)
		for i, want := range []time.Time{cancelled, last.Add(10 * time.Second)} {
			r := s.Replicas[1+i]
			r.Clock.Step(-15 * time.Second)
			time.Sleep(2 * time.Second)
			r.MustRefund(parseTicket(s, r, rule, ticket))
			if _, next := bookTicket(s, booker, rule); next.Sub(want).Abs() > time.Second/100 {
				t.Errorf("after refund %d, the next turn is off by %v", 1+i, next.Sub(want))
			}
		}
	})
}

// A caller of low priority must not book ahead of others, so it gets no ticket.
func TestLowPriorityBooksNoTurn(t *testing.T) {
	alone(t, func(s *sim.Cluster, n *cluster.Node) {
		rule := bucket.MustRule("provider", "2/minute")
		if _, err := n.Take(s.Context(), rule, "a", 2); err != nil {
			t.Fatal(err)
		}
		low, began := rule.LowPriority(50), time.Now()
		for {
			asked := time.Now()
			turn, err := n.BookTurn(s.Context(), low, "a", 1)
			if err != nil || turn.IsBooked || time.Since(asked) > 25*time.Second {
				t.Fatalf("BookTurn() = %+v, %v after %v; want no ticket within 25s", turn, err, time.Since(asked))
			}
			if turn.Allowed {
				break
			}
		}
		if took := time.Since(began); took < time.Minute || took > time.Minute+time.Second {
			t.Errorf("the turn came after %v, want 1m", took)
		}
	})
}
