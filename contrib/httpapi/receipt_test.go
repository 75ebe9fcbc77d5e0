package httpapi_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// account is one key of the rule api, at the handler of one replica.
type account struct {
	*server
	key string
}

func accountAt(c *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string) account {
	handler, err := httpapi.New(r.Node, httpapi.Options{Rule: httpapi.Rules(rule), Token: credential.New(token)})
	setup.Must(c, err)
	return account{&server{T: c.T, Handler: handler, node: r.Node}, key}
}

func (a account) take(cost int64) (receipt string) {
	a.Helper()
	return a.receiptOf(a.post("/take", fmt.Sprintf(`{"rule": "api", "key": %q, "cost": %d}`, a.key, cost)))
}

func (a account) trySettle(receipt string, cost int64) *httptest.ResponseRecorder {
	return a.post("/settle", fmt.Sprintf(`{"rule": "api", "key": %q, "receipt": %q, "cost": %d}`, a.key, receipt, cost))
}

func (a account) settle(receipt string, cost int64) (next string) {
	a.Helper()
	return a.receiptOf(a.trySettle(receipt, cost))
}

func (a account) expectUsed(tokens int64) {
	a.Helper()
	a.expect(a.post("/usage", fmt.Sprintf(`{"rule": "api", "key": %q}`, a.key)), 200, fmt.Sprintf(`"used":%d,`, tokens))
}

func (s *server) receiptOf(w *httptest.ResponseRecorder) string {
	s.Helper()
	var answer struct{ Receipt string }
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != 200 || answer.Receipt == "" {
		s.Fatalf("got %d %s, want 200 with a receipt", w.Code, w.Body)
	}
	return answer.Receipt
}

// change makes an override, and lets it reach all replicas. A nil rule stands for all rules.
func (s *server) change(rule *bucket.Rule, change string) {
	setup.Must(s, operator.Change(s.node, rule, change))
	time.Sleep(2 * time.Second)
}

func (s *server) endChanges() {
	setup.Must(s, operator.EndAll(s.node))
	time.Sleep(2 * time.Second)
}

// onEachRoute runs a story for each way in which the replica that takes, the one that settles and
// the key's owner can differ.
func onEachRoute(t *testing.T, limits string, story func(rule *bucket.Rule, taker, settler account)) {
	rule := bucket.MustRule("api", limits)
	for name, at := range map[string][2]int{
		"the owner": {0, 0}, "another replica": {1, 1}, "from the owner": {0, 1}, "to the owner": {1, 0}, "between others": {1, 2},
	} {
		t.Run(limits+"/"+name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(c *sim.Cluster) {
				key := c.Replicas[0].KeyOf(rule, 0)
				story(rule, accountAt(c, c.Replicas[at[0]], rule, key), accountAt(c, c.Replicas[at[1]], rule, key))
			})
		})
	}
}

func TestSettleAtAnyReplica(t *testing.T) {
	sim.Long(t)
	for _, limits := range []string{"1000/day", "1000/day fixed", "1000/day sliding", `"a; b" = 1000/month calendar in Asia/Tokyo; penalty 5/hour`} {
		onEachRoute(t, limits, func(_ *bucket.Rule, taker, settler account) {
			receipt := taker.take(500)
			for _, cost := range []int64{10, 1700, 1700, 300} {
				receipt = settler.settle(receipt, cost)
				taker.expectUsed(cost)
				taker, settler = settler, taker
			}
		})
	}
}

func TestRefundFreesNothingInALaterWindow(t *testing.T) {
	sim.Long(t)
	for _, limits := range []string{"1000/second fixed", "1000/second fixed aligned"} {
		onEachRoute(t, limits, func(_ *bucket.Rule, taker, settler account) {
			receipt := taker.take(900)
			time.Sleep(1500 * time.Millisecond)
			taker.take(1000)
			settler.settle(receipt, 0)
			taker.expectUsed(1000)
		})
	}
}

// The receipt keeps the date of its charge to a few milliseconds.
func TestRefundsAroundTheEndOfAWindow(t *testing.T) {
	sim.Long(t)
	onEachRoute(t, "1000/second fixed aligned", func(_ *bucket.Rule, taker, settler account) {
		const margin = 20 * time.Millisecond
		end := time.Now().Truncate(time.Second).Add(2 * time.Second)
		time.Sleep(time.Until(end) - margin)
		last := taker.take(900)
		time.Sleep(time.Until(end) + margin)
		first := taker.take(700)
		settler.settle(last, 0)
		settler.settle(first, 600)
		taker.expectUsed(600)
	})
}

func TestSettleAcrossTheKillSwitch(t *testing.T) {
	sim.Long(t)
	onEachRoute(t, "10000/day fixed", func(_ *bucket.Rule, taker, settler account) {
		cheap, dear := taker.take(500), taker.take(500)
		taker.change(nil, "mode off")
		free := taker.take(500)
		settler.settle(cheap, 10)
		settler.settle(dear, 700)
		taker.endChanges()
		settler.expect(settler.trySettle(free, 5000), 200, `"free":true,"charged":0`)
		taker.expectUsed(710)
	})
}

// Under the lower limit, the true cost would be a debt of 49 seconds.
func TestSettleUnderTheAdmittingLimit(t *testing.T) {
	sim.Long(t)
	onEachRoute(t, "1000/second", func(rule *bucket.Rule, taker, settler account) {
		receipt := taker.take(1)
		taker.change(rule, "10/second")
		settler.settle(receipt, 500)
		time.Sleep(time.Second)
		taker.take(1)
	})
}

// The first charge opens the window, so a clock that is ahead dates it before that window.
func TestRefundAtAReplicaWhoseClockDiffers(t *testing.T) {
	rule := bucket.MustRule("api", "1000/hour fixed")
	for _, skew := range []time.Duration{-500 * time.Millisecond, 500 * time.Millisecond} {
		t.Run(skew.String(), func(t *testing.T) {
			sim.RunReplicas(t, 2, func(c *sim.Cluster) {
				c.Replicas[1].Clock.Step(skew)
				key := c.Replicas[0].KeyOf(rule, 0)
				taker, settler := accountAt(c, c.Replicas[0], rule, key), accountAt(c, c.Replicas[1], rule, key)
				settler.settle(taker.take(900), 10)
				taker.expectUsed(10)
			})
		})
	}
}

// A charge that slack has admitted is still on its way when its refund comes.
func TestRefundOfAChargeBySlack(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		rule := bucket.MustRule("api", "10000/hour fixed; slack 1000")
		a, bySlack := accountAt(c, c.Replicas[1], rule, c.Replicas[0].KeyOf(rule, 0)), 0
		for range 20 {
			w := a.post("/take", fmt.Sprintf(`{"rule": "api", "key": %q, "cost": 10}`, a.key))
			if !strings.Contains(w.Body.String(), "remaining") {
				bySlack++
			}
			a.settle(a.receiptOf(w), 0)
		}
		time.Sleep(2 * time.Second)
		a.expectUsed(0)
		if bySlack == 0 {
			c.Error("no request was admitted by slack")
		}
	})
}

// Many requests run at once, and none of their receipts may displace another.
func TestRefundsOfManyChargesBySlack(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		rule := bucket.MustRule("api", "100000/hour fixed; slack 10000")
		a := accountAt(c, c.Replicas[1], rule, c.Replicas[0].KeyOf(rule, 0))
		var receipts []string
		for range 500 {
			receipts = append(receipts, a.take(1))
		}
		for _, receipt := range receipts {
			a.settle(receipt, 0)
		}
		time.Sleep(2 * time.Second)
		a.expectUsed(0)
	})
}

func TestReceiptsOfSeveralCharges(t *testing.T) {
	simulate(t, func(s *server) {
		const body = `{"charges": [{"rule": "quota", "key": "team", "cost": 50}, {"rule": "api", "address": "2001:db8::1", "cost": 2}]}`
		var answer struct {
			Receipt string
			Charges []struct{ Receipt string }
		}
		if err := json.Unmarshal(s.post("/take", body).Body.Bytes(), &answer); err != nil || answer.Receipt != "" || len(answer.Charges) != 2 {
			t.Fatalf("POST /take = %+v, %v; want a receipt only in each charge", answer, err)
		}
		if w := s.post("/take", body); w.Code != 429 || strings.Contains(w.Body.String(), "receipt") {
			t.Errorf("POST /take = %d %s, want 429 without a receipt", w.Code, w.Body)
		}
		s.expect(s.post("/settle", `{"rule": "quota", "key": "team", "cost": 5, "receipt": "`+answer.Charges[0].Receipt+`"}`), 200, `"remaining":95,`)
		s.expect(s.post("/settle", `{"rule": "api", "address": "2001:db8::2", "cost": 0, "receipt": "`+answer.Charges[1].Receipt+`"}`), 200, `"remaining":2,`)
	})
}

func TestSlidingLogOnlyRefunds(t *testing.T) {
	simulate(t, func(s *server) {
		receipt := s.receiptOf(s.post("/take", `{"rule": "log", "key": "a", "cost": 3}`))
		s.expect(s.post("/settle", `{"rule": "log", "key": "a", "cost": 4, "receipt": "`+receipt+`"}`), 422, `"field":"rule"`)
		s.expect(s.post("/reset", `{"rule": "log", "key": "a"}`), 200, "")
		receipt = s.receiptOf(s.post("/take", `{"rule": "log", "key": "a", "cost": 3}`))
		s.expect(s.post("/settle", `{"rule": "log", "key": "a", "cost": 1, "receipt": "`+receipt+`"}`), 200, `"remaining":4,`)
	})
}

// A caller that retries after a timeout changes the charge once.
func TestRepeatedSettlement(t *testing.T) {
	onEachRoute(t, "1000/day fixed", func(_ *bucket.Rule, taker, settler account) {
		taker.take(400)
		for _, cost := range []int64{0, 300} {
			receipt := taker.take(100)
			settler.settle(receipt, cost)
			settler.expect(settler.trySettle(receipt, cost), 409, `"field":"receipt"`)
			settler.expect(settler.trySettle(receipt, 0), 409, `"field":"receipt"`)
			taker.expectUsed(400 + cost)
		}
	})
}

func TestDamagedReceiptChangesNothing(t *testing.T) {
	simulate(t, func(s *server) {
		alice, bob := account{s, "alice@example.com"}, account{s, "bob"}
		receipt := alice.take(2)
		if b, err := base64.RawURLEncoding.DecodeString(receipt); err != nil || strings.Contains(string(b), "alice") {
			t.Errorf("the receipt is %q, %v; want no key in it", b, err)
		}
		damaged := []string{
			receipt + "A", receipt + "=", " " + receipt, receipt + receipt, strings.ToLower(receipt),
			bob.take(2), account{newServer(s.T), alice.key}.take(2),
			s.receiptOf(s.post("/take", `{"rule": "quota", "key": "alice@example.com", "cost": 2}`)),
		}
		for i := range receipt {
			other := "A"
			if receipt[i] == 'A' {
				other = "B"
			}
			damaged = append(damaged, receipt[:i], receipt[i+1:], receipt[:i]+other+receipt[i+1:])
		}
		for _, text := range damaged {
			s.expect(alice.trySettle(text, 0), 400, `"field":"receipt"`)
		}
		for fields, field := range map[string]string{
			`"cost": 0`:                                "receipt",
			`"cost": 0, "receipt": null`:               "receipt",
			`"cost": 0, "receipt": {}`:                 "receipt",
			`"receipt": "` + receipt + `"`:             "cost",
			`"receipt": "` + receipt + `", "cost": -1`: "cost",
		} {
			s.expect(s.post("/settle", `{"rule": "api", "key": "alice@example.com", `+fields+`}`), 400, `"field":"`+field+`"`)
		}
		alice.expectUsed(2)
		alice.settle(receipt, 1)
		alice.expectUsed(1)
		bob.expectUsed(2)
	})
}

func TestSettleAList(t *testing.T) {
	simulate(t, func(s *server) {
		var taken struct{ Charges []struct{ Receipt string } }
		w := s.post("/take", `{"charges": [{"rule": "quota", "key": "a", "cost": 5}, {"rule": "log", "key": "b", "cost": 2}]}`)
		if err := json.Unmarshal(w.Body.Bytes(), &taken); err != nil || len(taken.Charges) != 2 {
			t.Fatalf("POST /take = %s, want two charges", w.Body)
		}
		quota := fmt.Sprintf(`{"rule": "quota", "key": "a", "receipt": %q, "cost": 3}`, taken.Charges[0].Receipt)
		log := func(cost int) string {
			return fmt.Sprintf(`{"rule": "log", "key": "b", "receipt": %q, "cost": %d}`, taken.Charges[1].Receipt, cost)
		}
		settle := func(charges ...string) *httptest.ResponseRecorder {
			return s.post("/settle", `{"charges": [`+strings.Join(charges, ",")+`]}`)
		}
		s.expect(settle(quota, log(-1)), 400, `"field":"charges[1].cost"`)
		s.expect(settle(quota, log(3)), 422, `"field":"charges[1].rule"`)
		s.expect(settle(quota, quota), 400, `"field":"charges[1].receipt"`)
		s.expect(settle(quota, strings.Replace(log(0), `"b"`, `"a"`, 1)), 400, `"field":"charges[1].receipt"`)
		s.expect(s.post("/usage", `{"rule": "quota", "key": "a"}`), 200, `"used":5,`)

		s.expect(settle(quota), 200, `{"charges":[{"allowed":true,"reason":"none","limit":"100 per 1 minute fixed","remaining":97,`)
		s.expect(settle(quota, log(0)), 409, `"field":"charges[0].receipt"`)
		s.expect(s.post("/usage", `{"rule": "log", "key": "b"}`), 200, `"used":0,`)
	})
}

// Whatever list /take accepts, /settle accepts with its receipts.
func TestSettleTheLargestList(t *testing.T) {
	simulate(t, func(s *server) {
		charge := fmt.Sprintf(`{"rule":"quota","key":%q`, strings.Repeat("k", 480))
		var taken struct{ Charges []struct{ Receipt string } }
		_ = json.Unmarshal(s.post("/take", `{"charges":[`+strings.Repeat(charge+"},", 15)+charge+"}]}").Body.Bytes(), &taken)
		var list []string
		for _, c := range taken.Charges {
			list = append(list, fmt.Sprintf(`%s,"receipt":%q,"cost":0}`, charge, c.Receipt))
		}
		s.expect(s.post("/settle", `{"charges":[`+strings.Join(list, ",")+"]}"), 200, `"remaining":100,`)
	})
}
