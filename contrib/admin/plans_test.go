package admin_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

const quotaField = "count:quota = 1000 per 1 month calendar"

// withQuotas runs a test on 1 January, with a quota in three plans and a plain rule, as in a sidecar.
func withQuotas(t *testing.T, test func(s *server, free, gold *bucket.Rule)) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules = append(plansOf("api"), bucket.MustRule("search", "1/day"))
		test(s, s.rules[0], s.rules[1])
	})
}

func plansOf(name string) []*bucket.Rule {
	return []*bucket.Rule{
		bucket.MustRule(name+"@free", "quota = 1000/month calendar"),
		bucket.MustRule(name+"@gold", "quota = 100000/month calendar"),
		bucket.MustRule(name+"@trial", "quota = 100/month calendar"),
	}
}

func (s *server) lookUp(key string) *httptest.ResponseRecorder {
	s.Helper()
	return s.browse("/peek", form("field:key", key))
}

// lookUpFrom sends the lookup form of a page.
func (s *server) lookUpFrom(page *httptest.ResponseRecorder, pairs ...string) *httptest.ResponseRecorder {
	s.Helper()
	return s.browse("/peek", formIn(page, `<form id="lookup"`, "peek", pairs...))
}

const planQuestion = "Which plan does the customer have?"

// choose presses a plan's button.
func (s *server) choose(page *httptest.ResponseRecorder, plan string) *httptest.ResponseRecorder {
	s.Helper()
	s.want(page, `<button name="field:plan" value="`+plan+`"`)
	return s.browse("/peek", formIn(page, `<form id="plan"`, "peek", "field:plan", plan))
}

func TestImportInventsNoLimit(t *testing.T) {
	withQuotas(t, func(s *server, free, _ *bucket.Rule) {
		setup.Must(s, s.node.ImportQuota(s.Context(), free, "acme", 1300, time.Now()))
		page := s.lookUp("acme")
		s.wantCards(page, "api warn: 1,300 used. That fills 2 of 3 plans: trial, free.")
		s.wantNot(page, "of the 1,300")

		change := rowForm(s.choose(page, "free"), "limit", quotaField, "1200", "until", "1h")
		question := s.browse("/limit", change)
		s.want(question, "api@free: from 1,000 per calendar month (quota) to 1,200 per calendar month (quota).")
		s.want(question, "Note that the key has used 1,300, so it will be denied under 1,200 per calendar month (quota).")
		s.wantResult(s.confirm("/limit", change), "warn", "But the key is still denied under api@free")

		for count, isDenied := range map[string]bool{"1300": true, "1301": false} {
			change = rowForm(s.browse("/peek", form("field:key", "acme", "field:plan", "free")), "limit", "limit", count+"/month calendar", "until", "1h")
			if got := strings.Contains(s.browse("/limit", change).Body.String(), "will be denied"); got != isDenied {
				s.Errorf("the question about %s warns: %t, want %t", count, got, isDenied)
			}
		}
	})
}

// The page can't tell a downgraded customer from one who still has gold.
func TestDowngradeDependsOnThePlan(t *testing.T) {
	withQuotas(t, func(s *server, _, gold *bucket.Rule) {
		s.use(gold, "acme", 50_000)
		page := s.lookUp("acme")
		s.wantCards(page, "api warn: 50,000 used. That fills 2 of 3 plans: trial, free.", "search plain: No usage")
		if c := cardsOf(page); len(c) != 2 || c[0].isOpen || !strings.HasPrefix(c[0].plans["api@free"], "Denied") {
			s.Errorf("the cards are %+v, want one closed card for all plans", c)
		}
		s.wantSummary(page, "warn: key acme The plan decides under api.")
		s.want(page, planQuestion)
		s.wantNot(page, "Nothing is known")
		s.want(s.ask("POST", "/peek", form("key", "acme")), "If on api@gold: 50,000 of 100,000 used")

		page = s.choose(page, "free")
		s.wantCards(page, "api@free bad: Denied. 50,000 of 1,000 used this month, 0 left. The denial lasts 31 days.")
		s.wantCards(s.choose(page, "gold"), "api@gold plain: 50,000 of 100,000 used this month, 50,000 left.", "search plain")
	})
}

func TestPlansThatAgreeShareAVerdict(t *testing.T) {
	withQuotas(t, func(s *server, free, gold *bucket.Rule) {
		s.use(free, "light", 50)
		s.use(gold, "heavy", 100_000)
		s.use(gold, "banned", 1)
		setup.Must(s, s.node.Block(s.Context(), gold, "banned", time.Hour))
		for key, want := range map[string]string{
			"light": "api plain: 50 used. That leaves 50 if on trial.", "heavy": "api bad: Denied on every plan.",
			"banned": "api bad: Denied. The key is blocked", "amce": "api plain: No usage.",
		} {
			page := s.lookUp(key)
			s.wantCards(page, want, "search plain")
			s.wantNot(page, planQuestion)
		}
		s.want(s.lookUp("amce"), "Nothing is known")

		ownlimit.Report(s.Context(), s.node, free)
		for key, want := range map[string]string{"light": "api plain: 50", "heavy": "api warn: 100,000"} {
			s.wantCards(s.lookUp(key), want+" used. What is left depends on the plan, and on the customer's own limit.")
		}
	})
}

// A gold customer exceeds the free plan under some of 30 rules, and one of 170 others denies them.
func TestDenialComesBeforeThePlans(t *testing.T) {
	for _, exceeded := range []int{12, 30} {
		withQuotas(t, func(s *server, _, _ *bucket.Rule) {
			s.rules = nil
			for i := range 30 {
				plans := plansOf(fmt.Sprint("api", i))
				if s.rules = append(s.rules, plans...); i < exceeded {
					s.use(plans[1], "acme", 5000)
				}
			}
			for i := range 170 {
				s.rules = append(s.rules, bucket.MustRule(fmt.Sprint("plain", i), "1/day"))
			}
			s.use(s.rules[len(s.rules)-1], "acme", 1)
			page := s.lookUp("acme")
			s.wantCards(page, "plain169 bad: Denied")
			cards := cardsOf(page)
			for i, c := range cards {
				if c.isOpen != (i == 0) || 1 <= i && i <= exceeded && len(c.plans) != 3 {
					s.Errorf("card %d is %+v", i, c)
				}
			}
			s.wantSummary(page, fmt.Sprintf("bad: key acme Denied by plain169. The plan decides under api0, api1, api2 and %d more.", exceeded-3))
			s.want(page, planQuestion)
			s.want(page, fmt.Sprintf("leaves out %d more buckets", 200-len(cards)))
			page = s.choose(page, "gold")
			s.wantCards(page, "plain169 bad: Denied", "api0@gold plain: 5,000 of 100,000")
			s.wantNot(page, planQuestion)
		})
	}
}

func TestPlanHidesNoRuleAndEndsWithTheCustomer(t *testing.T) {
	withQuotas(t, func(s *server, _, gold *bucket.Rule) {
		s.use(gold, "acme", 5000)
		s.use(s.rules[3], "acme", 1)
		s.rules = append(s.rules, bucket.MustRule("export", "1/day"), bucket.MustRule("export@partner", "9/day"))
		s.use(s.rules[4], "acme", 1)
		page := s.choose(s.lookUp("acme"), "gold")
		want := []string{"search bad: Denied", "export warn: 1 used. That fills 1 of 2 plans: no plan.", "api@gold plain"}
		s.wantCards(page, want...)
		s.wantCards(s.choose(page, "@"), "search bad", "export bad", "api warn")

		// It outlasts an action, and a form for all keys.
		given := s.confirm("/give", formIn(page, `data-rule="api@gold"`, "give", "tokens", "1"))
		s.wantCards(given, "api@gold plain", "search bad")
		s.wantCards(s.answer("/mode", formIn(given, `id="all"`, "mode", "mode", "off", "until", "1h"), "canceled"), want...)

		s.wantSummary(s.lookUpFrom(given, "field:key", "acme"), "bad: key acme, on gold Denied")
		s.wantSummary(s.lookUpFrom(given, "field:key", "globex"), "warn: key globex Nothing is known")
	})
}

func TestTopKeyNamesNoPlan(t *testing.T) {
	withQuotas(t, func(s *server, _, gold *bucket.Rule) {
		s.use(gold, "acme", 5000)
		page := s.browse("/peek", formIn(s.send("GET", "/", nil), `id="top"`, "peek", "exact", "acme"))
		s.wantCards(page, "api warn: 5,000 used. That fills 2 of 3 plans")
		page = s.confirm("/give", rowForm(s.choose(page, "gold"), "give", "tokens", "1"))
		s.wantCards(s.choose(page, "free"), "api@free bad")
	})
}

func TestActionsThatNeedNoPlan(t *testing.T) {
	withQuotas(t, func(s *server, free, gold *bucket.Rule) {
		s.rules[2] = bucket.MustRule("api@trial", "5/hour")
		s.use(gold, "acme", 5000)
		s.use(s.rules[2], "acme", 5)
		page := s.confirm("/block", formIn(s.lookUp("acme"), `data-rule="api"`, "block", "until", "1h"))
		s.wantCards(page, "api bad: Denied. The key is blocked")
		page = s.confirm("/unblock", rowForm(page, "unblock"))
		s.wantResult(page, "warn", "But the key is still denied if the customer has api@free. 5,000 of 1,000 used")
		page = s.confirm("/reset", rowForm(page, "reset"))
		s.wantResult(page, "good", "all its tokens")
		s.want(page, "Per hour: from 5 used to 0.")
		s.use(free, "acme", 1000)
		s.use(s.rules[2], "acme", 5)
	})
}

func TestQueueOfAnUnknownLimit(t *testing.T) {
	withWaiters(t, "60/hour burst 1", 31, func(s *server) {
		rules := []*bucket.Rule{bucket.MustRule("provider", "60/hour burst 1"), bucket.MustRule("provider@gold", "600/hour burst 1")}
		s = serverOn(s.T, s.node, admin.Options{Rules: func() []*bucket.Rule { return rules }})
		s.wantCards(s.lookUp("acme"), "provider warn: Waiting: 30 callers. For how long depends on the plan.")
		ownlimit.Report(s.Context(), s.node, rules[0])
		page := s.browse("/peek", form("field:key", "acme", "field:plan", "@"))
		s.want(page, "That leaves 0 if the customer has the usual 60 per hour burst 1. Waiting for a turn: 30 callers. For how long depends on the customer")
	})
}

// The rule was 5/hour, and the key has used some of that.
func TestEditedRuleIsFirm(t *testing.T) {
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		s.use(bucket.MustRule("api", "5/hour"), "acme", 5)
		s.rules = []*bucket.Rule{bucket.MustRule("api", "3/hour")}
		page := s.lookUp("acme")
		s.wantCards(page, "api bad: Denied. 5 of 3 used")
		page = s.confirm("/limit", rowForm(page, "limit", "count:3 per 1 hour", "4", "until", "1h"))
		s.want(page, "api: from 3 per hour to 4 per hour.")
		s.wantResult(page, "warn", "But the key is still denied under api. 5 of 4 used")

		s.use(s.rules[0], "globex", 3)
		s.rules = []*bucket.Rule{bucket.MustRule("api", "6/hour")}
		s.wantCards(s.lookUp("globex"), "api plain: 3 of 6 used, 3 left")
	})
}

// A login is locked by key and address, and the key alone has usage under another rule.
func TestLookupNamesTheMissingField(t *testing.T) {
	s := newServer(t)
	_, err := httpapi.New(s.node, httpapi.Options{Rule: httpapi.Rules(s.rules...), NoToken: true})
	setup.Must(t, err)
	s.rules[1] = bucket.MustRule("search", "9/hour")
	s.use(s.rules[1], "ann", 1)
	s.use(s.rules[0], "ann|192.0.2.7", 2)
	s.want(s.lookUp("ann"), "isn't checked until you also enter: address.")
	s.wantNot(s.browse("/peek", form("field:key", "ann", "field:address", "192.0.2.8")), "also enter")
	s.wantNot(s.browse("/peek", form("field:header Authorization", "Bearer x")), "also enter")
	s.wantCards(s.browse("/peek", form("field:key", "ann", "field:address", "192.0.2.7")), "login bad")
}

func TestNoteOfSpaces(t *testing.T) {
	s := newServer(t)
	s.wantResult(s.browse("/block", form("rule", "login", "key", "eve", "until", "1h", "note", "  ")), "bad", "note: has only spaces")
	s.want(s.ask("POST", "/mode", form("all", "rules", "mode", "off", "until", "1h", "note", " ")), "Kill switch")
	if note := s.lastOverride().Note; note != "" {
		t.Errorf("the note is %q, want none", note)
	}
}

// Neither a plan nor a bucket that all clients share is a trace of the customer, but an exception is.
func TestWhatIsKnownAboutACustomer(t *testing.T) {
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		total := bucket.MustRule("total", "9/hour")
		httpmw.New(s.node, httpmw.Const("all")).With(total)
		s.use(total, "all", 1)
		exception.AttachTables(s.rules[3], exception.NewTable([]exception.Exception{{Key: "partner", Change: bucket.Change{Limits: s.rules[3].Limits()}}}), nil)
		s.want(s.lookUp("amce"), "Nothing is known")
		s.wantNot(s.lookUp("partner"), "Nothing is known")
		s.wantCards(s.lookUp("partner"), "total plain", "search plain")
	})
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		page := s.browse("/peek", form("field:key", "", "field:plan", "gold"))
		s.wantResult(page, "bad", "enter the customer")
		s.wantNot(page, "Nothing is known")
	})
}

func TestLookupSaysThatItShowsACopy(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		plans, owner, standby := plansOf("quota"), c.Replicas[0], c.Replicas[1]
		key := owner.KeyOf(plans[0], 0)
		owner.MustTake(plans[0], key, 4)
		time.Sleep(time.Second)
		c.Net.Cut(owner.Host, standby.Host)
		s := serverOn(c.T, standby.Node, admin.Options{Rules: func() []*bucket.Rule { return plans[:1] }})
		s.want(s.lookUp(key), "These numbers come from the standby's copy.")
	})
}

func TestLowPriorityHasItsOwnVerdict(t *testing.T) {
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		const denial = " bad: Denied. "
		normal, batch := bucket.MustRule("api", "100/hour"), bucket.MustRule("api@batch", "100/hour; low priority 50%")
		s.rules = []*bucket.Rule{normal, batch}
		s.use(batch, "acme", 50)
		page := s.choose(s.lookUp("acme"), "batch")
		s.wantCards(page, "api@batch"+denial+"50 of 100 used, 0 left, at 100 per hour. The last 50 are reserved")
		s.wantCards(s.confirm("/give", rowForm(page, "give", "tokens", "1")), "api@batch warn: 49 of 100 used, 1 left")

		s.rules = []*bucket.Rule{normal.LowPriority(51)}
		s.want(s.ask("POST", "/peek", form("key", "acme")), `"Allowed":false`)

		// Two routes share the bucket, and are no plans.
		s.rules = append(s.rules, normal)
		s.wantCards(s.lookUp("acme"), "api"+denial, "api plain: 49 of 100 used, 51 left")
		s.wantEffects(s.ask("POST", "/give", form("rule", "api", "key", "acme", "tokens", "1")), "Per hour: from 49 used to 48.")
		s.wantEffects(s.ask("POST", "/limit", form("rule", "api", "key", "acme", "limit", "200/hour", "until", "1h")), "api: from 100 per hour to 200 per hour.")
	})
}

func TestRuleThatLacksTheChosenPlanComesFirst(t *testing.T) {
	withQuotas(t, func(s *server, free, _ *bucket.Rule) {
		mix := bucket.MustRule("mix", "5/hour")
		for i := range 60 {
			s.rules = append(s.rules, bucket.MustRule(fmt.Sprint("plain", i), "1/day"))
		}
		s.rules = append(s.rules, mix, bucket.MustRule("mix@gold", "50/hour"))
		s.use(mix, "acme", 5)
		s.use(free, "acme", 1)
		page := s.browse("/peek", form("field:key", "acme", "field:plan", "free"))
		s.wantCards(page, "mix warn: 5 used. That fills 1 of 2 plans: no plan.", "api@free plain")
		if c := cardsOf(page)[0]; !strings.HasPrefix(c.plans["mix"], "Denied") {
			s.Errorf("the first card is %+v, want it with the denial", c)
		}
	})
}

// The name of a rule includes its plans, so an override for a customer without a plan outlasts an upgrade.
func TestChangeUnderAllPlansSaysSo(t *testing.T) {
	withQuotas(t, func(s *server, _, gold *bucket.Rule) {
		const allPlans = "This applies under all plans of api"
		s.rules = []*bucket.Rule{bucket.MustRule("api", "quota = 1000/month calendar"), gold}
		s.use(gold, "acme", 1600)
		page := s.browse("/peek", form("field:key", "acme", "field:plan", "@"))
		question := s.browse("/limit", rowForm(page, "limit", quotaField, "1500", "until", "1h"))
		s.want(question, "this lowers the limit that the customer would have under api@gold.")
		s.want(question, "will be denied")
		s.wantNot(s.browse("/limit", rowForm(page, "limit", quotaField, "100000", "until", "1h")), "Note that")
		s.wantNot(s.browse("/block", rowForm(page, "block", "until", "1h")), "Note that")

		change := form("rule", "api", "key", "acme", "field:plan", "gold", "limit", "200000/month calendar", "until", "1h")
		s.want(s.ask("POST", "/limit", change), allPlans)
		change.Set("rule", "api@gold")
		s.wantNot(s.ask("POST", "/limit", change), allPlans)
	})
}

func TestCutOfABurstWarnsWhereItDenies(t *testing.T) {
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		s.rules = []*bucket.Rule{bucket.MustRule("api", "100/day")}
		s.use(s.rules[0], "acme", 50)
		cut := form("rule", "api", "key", "acme", "limit", "100/day burst 10", "until", "1h")
		s.want(s.browse("/limit", cut), "will be denied")
		s.rules[0] = bucket.MustRule("api", "100/day; mode shadow")
		s.wantNot(s.browse("/limit", cut), "will be denied")
	})
}
