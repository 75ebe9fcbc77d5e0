package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// A replica that admits by slack doesn't know how many tokens are left, and must not invent a
// number. Near the limit the owner decides, so the numbers are there when they matter.
func TestSlackInventsNoHeaders(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		const text = "100/day; slack 20"
		key := s.Replicas[1].KeyOf(bucket.MustRule("api", text), 0)
		handler := httpmw.New(s.Replicas[0].Node, httpmw.Const(key)).Rule("api", text).Wrap(http.NotFoundHandler())
		for i := 1; i <= 101; i++ {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			hasNumbers := w.Header().Get("RateLimit") != "" || w.Header().Get("X-RateLimit-Remaining") != ""
			switch {
			case i <= 50 && hasNumbers, i >= 95 && !hasNumbers:
				s.Fatalf("response %d has the headers %v", i, w.Header())
			case i == 101 && w.Header().Get("Retry-After") == "":
				t.Errorf("the last response is %d, with the headers %v", w.Code, w.Header())
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// Every answer of the owner must tell of a block. Otherwise settling a request that passed by slack
// would give its replica a new allowance.
func TestSettlingDoesntEndABlockForSlack(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		requester, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("api", "10000/hour; slack 4")
		for cost := range 3 { // a refund, no change, a higher cost
			key, passed := owner.KeyOf(rule, cost), 0
			setup.Must(s, owner.Block(s.Context(), rule, key, time.Hour))
			for range 10 {
				d := requester.MustTake(rule, key, 1)
				time.Sleep(400 * time.Millisecond)
				if !d.Allowed {
					continue
				}
				passed++
				if _, err := requester.Settle(s.Context(), d.Receipt, int64(cost)); err != nil {
					t.Error(err)
				}
			}
			if passed == 0 || passed > 4 {
				t.Errorf("with the cost %d, %d requests passed, want 1 to 4", cost, passed)
			}
		}
	})
}

// The owner charges a batch of reports, but its answers come too late. When they flow again, the
// requester sends more requests than the owner remembers answers. The repeated reports must not come
// after those.
func TestSlackIsChargedOnceAfterALostAnswer(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		requester, owner := s.Replicas[0], s.Replicas[1]
		rule, exact := bucket.MustRule("api", "100/day; slack 30"), bucket.MustRule("exact", "100000/day")
		keys := slices.DeleteFunc(keysOf(600), func(key string) bool { return owner.Locate(rule, key).Assigned != owner.Name() })
		busy := owner.KeyOf(exact, 0)
		for _, key := range keys {
			requester.MustTake(rule, key, 5)
		}
		s.Net.CutOneWay(owner.Host, requester.Host)
		for owner.Left(rule, keys[0]) == 100 { // until the next tick
			time.Sleep(time.Millisecond)
		}
		time.Sleep(510 * time.Millisecond) // the batch has given up
		s.Net.HealAll()
		time.Sleep(2 * sim.RoundTrip)
		rush(slices.Repeat([]*sim.Replica{requester}, 700), exact, busy, 3)
		time.Sleep(time.Second)
		wrong := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return owner.Left(rule, key) == 95 })
		if len(wrong) > 0 {
			s.Errorf("%d of %d keys are wrong; one has %d tokens left, want 95", len(wrong), len(keys), owner.Left(rule, wrong[0]))
		}
	})
}

// While the owners are silent, the reports keep asking for them, but not with a goroutine each. The
// test runs alone, because it counts the goroutines of the process.
func TestSilentOwnersCostNoGoroutinePerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(t)
		requester := s.Start(3)[0]
		s.Settle()
		rule := bucket.MustRule("api", "100/day; slack 30")
		for _, key := range keysOf(600) {
			requester.MustTake(rule, key, 1)
		}
		before := runtime.NumGoroutine()
		for _, r := range s.Others(requester) {
			s.Net.Hush(requester.Host, r.Host)
		}
		time.Sleep(4 * time.Second) // the requester has noticed the silence
		most := 0
		for range 20 {
			time.Sleep(50 * time.Millisecond)
			most = max(most, runtime.NumGoroutine()-before)
		}
		if most > 50 {
			t.Errorf("%d more goroutines, want at most 50", most)
		}
	})
}

// A report whose answer is late is charged once.
func TestLateReportIsChargedOnce(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		requester, owner := s.Replicas[0], s.Replicas[1]
		rule := bucket.MustRule("api", "100/year; slack 20; policy deny")
		key := owner.KeyOf(rule, 0)
		s.Net.SetLatency(300 * time.Millisecond)
		d := requester.MustTake(rule, key, 8)
		time.Sleep(400 * time.Millisecond)
		s.Net.SetLatency(time.Millisecond)
		time.Sleep(2 * time.Second)
		if left := owner.Left(rule, key); !d.BySlack || left != 92 {
			s.Errorf("%d tokens are left after %+v", left, d)
		}
	})
}

// If nobody answers a report, its tokens reach the owner later, and stay charged.
func TestUnansweredReportsStayCharged(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		requester, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("api", "100/year; slack 30")
		s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:]))
		for _, r := range s.Others(requester) {
			s.Net.Reset(requester.Host, r.Host) // or the reports would arrive after the split
		}
		receipts := map[string]bucket.Receipt{}
		for n := range 8 { // the requester isn't the standby of all of them
			key := owner.KeyOf(rule, n)
			receipts[key] = requester.MustTake(rule, key, 8).Receipt
		}
		time.Sleep(1700 * time.Millisecond)
		s.Net.HealAll()
		s.Settle()
		time.Sleep(2 * time.Second)
		for key, receipt := range receipts {
			requester.MustRefund(receipt) // ignored, because the report of the slack was degraded
			if left := owner.Left(rule, key); left != 92 {
				s.Errorf("%s: %d tokens are left", key, left)
			}
		}
	})
}
