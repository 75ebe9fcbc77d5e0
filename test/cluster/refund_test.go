package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Successful requests are refunded after some time. Then all requests fail. At most burst + rate·t
// failures may pass, however many refunds are in flight.
func TestRefundsOfLongRequests(t *testing.T) {
	sim.Long(t)
	for _, text := range []string{"10/second", "10/second leaky", "10/second fixed", "10/second sliding", "10/second log", "10/second; 1000000/day"} {
		for _, lasts := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 900 * time.Millisecond} {
			t.Run(fmt.Sprint(text, " ", lasts), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					r, rule := s.StartAlone(), bucket.MustRule("login", text)
					var failures []time.Duration
					for now := time.Duration(0); now < 7*time.Second; now += time.Millisecond {
						if d := r.MustTake(rule, "alice", 1); d.Allowed && now < 5*time.Second {
							time.AfterFunc(lasts, func() { r.MustRefund(d.Receipt) })
						} else if d.Allowed {
							failures = append(failures, now)
						}
						time.Sleep(time.Millisecond)
					}
					for i, from := range failures {
						for j, to := range failures[i:] {
							if most := 10 + int(10*(to-from)/time.Second); j+1 > most {
								t.Fatalf("%d failures from %v to %v, at most %d may pass", j+1, from, to, most)
							}
						}
					}
					if len(failures) < 19 {
						t.Errorf("%d failures pass in 2 s, want about 20 or more", len(failures))
					}
				})
			})
		}
	}
}

// A service charges only failed logins. The first charge and refund happen at the replica's time 0.
func TestRefundInTheFirstNanosecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := setup.Node(t, cluster.Config{})
		failures := httpmw.New(node, httpmw.ClientIP()).Rule("login", "2/minute", httpmw.OnlyStatus(http.StatusUnauthorized))
		login := failures.Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
		for range 3 {
			w := httptest.NewRecorder()
			login.ServeHTTP(w, httptest.NewRequest("POST", "/login", nil))
			if w.Code != http.StatusOK {
				t.Errorf("POST /login = %d, want 200", w.Code)
			}
		}
	})
}

// A charge by Settle without a Receipt is new, and can be refunded.
func TestRefundOfALateCharge(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		r, rule := s.Replicas[0], bucket.MustRule("rule", "10/second fixed")
		key := s.Replicas[1].KeyOf(rule, 0)
		time.Sleep(2 * time.Second)
		d, err := r.Adjust(s.Context(), rule, key, 6)
		if err == nil {
			d, err = r.Settle(s.Context(), d.Receipt, 1)
		}
		if err != nil || d.Remaining != 9 {
			t.Errorf("%d tokens are left, %v", d.Remaining, err)
		}
	})
}

// A refund waits until the next window has begun. The charge belongs to the window before.
func TestChargeAgesWhileTheRefundWaits(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, requester, owner := bucket.MustRule("api", "10/second fixed"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		owner.MustTake(rule, key, 1)
		time.Sleep(900 * time.Millisecond)
		d := requester.MustTake(rule, key, 5)
		s.Net.Hush(requester.Host, owner.Host)
		time.AfterFunc(150*time.Millisecond, func() { owner.MustTake(rule, key, 10) })
		time.AfterFunc(300*time.Millisecond, s.Net.HealAll)
		if d, err := requester.Settle(s.Context(), d.Receipt, 0); err != nil || !d.Degraded {
			t.Errorf("the refund didn't wait: %+v, %v", d, err)
		}
		time.Sleep(500 * time.Millisecond)
		if left, ignored := owner.Left(rule, key), requester.Metrics().IgnoredRefunds; left != 0 || ignored != 0 {
			t.Errorf("%d tokens are left, want 0; %d tokens were ignored", left, ignored)
		}
	})
}

// The owner makes a refund, but its answer comes too late, so a report brings the refund again.
func TestRefundWithALateAnswerIsMadeOnce(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, requester, owner := bucket.MustRule("api", "100/day fixed"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		requester.MustTake(rule, key, 50)
		d := requester.MustTake(rule, key, 10)
		s.Net.CutOneWay(owner.Host, requester.Host)
		d, err := requester.Settle(s.Context(), d.Receipt, 3)
		before := owner.Left(rule, key)
		s.Net.HealAll()
		time.Sleep(3 * time.Second)
		if after := owner.Left(rule, key); before != 47 || after != 47 || !d.Degraded {
			t.Errorf("%d and then %d tokens are left, want 47: %+v, %v", before, after, d, err)
		}
	})
}

func TestNegativeAdjustIsTriedOnce(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule, requester, owner := bucket.MustRule("api", "100/day fixed"), s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		requester.MustTake(rule, key, 50)
		hushBriefly(s, owner)
		_, err := requester.Adjust(s.Context(), rule, key, -10)
		time.Sleep(3 * time.Second)
		if left := owner.Left(rule, key); left != 50 || !errors.Is(err, bucket.ErrNoOwner) {
			t.Errorf("%d tokens are left after %v, want 50", left, err)
		}
		if ignored := requester.Metrics().IgnoredRefunds; ignored != 10 {
			t.Errorf("Metrics().IgnoredRefunds = %d, want 10", ignored)
		}
	})
}

// The standby has the charges, and the requester their refunds. The owner hears from the requester first,
// and there are more requests than it can remember.
func TestRefundsDontOvertakeTheirCharges(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "100000/month calendar")
		owner, standby, requester := s.Replicas[0], s.Replicas[1], s.Replicas[2]
		key := owner.KeyOf(rule, 0)
		if requester.Locate(rule, key).Standby == requester.Name() {
			standby, requester = requester, standby
		}
		time.Sleep(time.Second)
		hush(s, owner)
		requester.MustTake(rule, key, 0)
		time.Sleep(time.Second)
		const requests = 3000
		for range requests {
			if _, err := requester.Settle(s.Context(), requester.MustTake(rule, key, 10).Receipt, 1); err != nil {
				t.Fatal(err)
			}
		}
		standby.Host.SetDelay(50 * time.Millisecond)
		s.Net.HealAll()
		time.Sleep(5 * time.Second)
		if used := 100000 - owner.Left(rule, key); used != requests {
			t.Errorf("%d tokens are used, want %d", used, requests)
		}
	})
}
