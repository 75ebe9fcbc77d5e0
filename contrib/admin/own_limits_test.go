package admin_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// serveBy returns a function that sends requests of a tenant through RuleBy, and reports whether the
// last one was allowed.
func serveBy(node *cluster.Node, choose func(tenant string) *bucket.Rule) func(tenant string, requests int) bool {
	handler := httpmw.New(node, httpmw.Header("X-Tenant")).
		RuleBy(func(r *http.Request) *bucket.Rule { return choose(r.Header.Get("X-Tenant")) }).Wrap(http.NotFoundHandler())
	return func(tenant string, requests int) (isAllowed bool) {
		for range requests {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
			r.Header.Set("X-Tenant", tenant)
			handler.ServeHTTP(w, r)
			isAllowed = w.Code != http.StatusTooManyRequests
		}
		return isAllowed
	}
}

// tenantRules imitates a database with a limit for each tenant.
type tenantRules struct{ cache bucket.Cache }

func (db *tenantRules) of(tenant string) *bucket.Rule {
	rule, _ := db.cache.Rule("tenant", map[string]string{"big": "50/hour fixed", "small": "2/hour fixed", "barred": "0/hour fixed", "": "10/hour fixed"}[tenant])
	return rule
}

func (db *tenantRules) listed() []*bucket.Rule { return []*bucket.Rule{db.of("")} }

// By the listed limit, big would be denied and small allowed. The reverse is true.
func TestNoVerdictWithoutTheCustomersLimit(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		var db tenantRules
		serve := serveBy(c.Replicas[0].Node, db.of)
		if !serve("big", 20) || serve("small", 3) {
			c.Fatal("want big to be allowed, and small to be denied")
		}
		idle := serverOn(c.T, c.Replicas[1].Node, admin.Options{Rules: db.listed})
		for tenant, tt := range map[string]struct{ limit, fact, want string }{
			"big": {"50/hour fixed", "tenant warn: 20 used. That leaves 0", "20 of 50 used, 30 left"}, "small": {"2/hour fixed", "tenant plain: 2 used. That leaves 8", "Denied. "},
		} {
			lookup := form("rule", "tenant", "key", tenant)
			idle.wantCards(idle.browse("/peek", lookup), tt.fact+" if the customer has the usual 10 per hour fixed.")
			w := idle.ask("POST", "/peek", lookup)
			idle.want(w, `"IsConditional":true`)
			idle.wantNot(w, "Decision")
			lookup.Set("limit", tt.limit)
			idle.want(idle.browse("/peek", lookup), tt.want)
		}
		page := idle.browse("/peek", form("key", "big"))
		idle.want(page, "<b>If the limit is 10 per hour fixed</b>")
		idle.want(idle.confirm("/give", form("rule", "tenant", "key", "big", "tokens", "1")), "Per hour fixed: from 20 used to 19.")
		idle.want(idle.browse("/peek", form("key", "nosuchcustomer")), "Check for a typo")
		idle.ask("POST", "/block", form("rule", "tenant", "key", "big", "until", "1h"))
		idle.want(idle.ask("POST", "/peek", form("rule", "tenant", "key", "big")), "Denied. The key is blocked")
	})
}

// The page reads only the buckets of the listed limits, so it can't see a quota that they lack.
func TestCustomerWithOtherPeriodsGetsNoVerdict(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		var db tenantRules
		contract := bucket.MustRule("tenant", "100/second; quota = 3/month calendar from 17")
		serveBy(c.Replicas[0].Node, db.of)("big", 1)
		if serveBy(c.Replicas[0].Node, func(string) *bucket.Rule { return contract })("acme", 4) {
			c.Fatal("want acme to be denied")
		}
		idle := serverOn(c.T, c.Replicas[1].Node, admin.Options{Rules: db.listed})
		w := idle.browse("/peek", form("key", "acme"))
		idle.want(w, "has another period, leaves no usage here")
		idle.wantCards(w, "tenant plain: No usage.")
		idle.want(idle.browse("/peek", form("key", "acme", "limit", contract.Text())), "Options.Find")
	})
}

func TestExampleOfAnOwnLimitFitsTheRule(t *testing.T) {
	for _, text := range []string{"10/hour", "5/second burst 9; quota = 1000/month calendar from 17; policy deny"} {
		rule := bucket.MustRule("tenant", text)
		s := serverOn(t, newServer(t).node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }})
		ownlimit.Report(t.Context(), s.node, rule)
		_, example, _ := strings.Cut(s.ask("POST", "/peek", form("key", "acme", "limit", "5000")).Body.String(), "write the limit as “")
		example, _, _ = strings.Cut(example, "”")
		s.want(s.browse("/peek", form("key", "acme", "limit", example)), "Only a check of the limit that you entered. No usage.")
	}
}

// The page of one sidecar finds the keys of another one's calls, and knows that one has brought a limit.
func TestCallsOfTheAPI(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		idle := pageOf(c, c.Replicas[1])
		api, err := httpapi.New(c.Replicas[0].Node, httpapi.Options{Rule: httpapi.Rules(idle.rules...), NoToken: true})
		setup.Must(c, err)
		take := func(body string) {
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "http://localhost/take", strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			if api.ServeHTTP(w, r); w.Code != http.StatusOK {
				c.Fatalf("POST /take %s = %d %s, want 200", body, w.Code, w.Body)
			}
		}
		_, _ = httpapi.New(idle.node, httpapi.Options{Rule: httpapi.Rules(), NoToken: true})
		for key, address := range map[string]string{"eve": "192.0.2.77", `a|b\`: "2001:db8::7"} {
			take(fmt.Sprintf(`{"rule": "quota", "key": %q, "address": %q, "cost": 1000}`, key, address))
			page := idle.browse("/peek", form("field:key", key, "field:address", address))
			idle.want(page, "Denied. ")
			idle.want(idle.confirm("/reset", rowForm(page, "reset")), "from 1,000 used to 0.")
		}
		acme := form("rule", "quota", "key", "acme")
		take(`{"rule": "quota", "key": "acme", "cost": 1000}`)
		idle.want(idle.ask("POST", "/peek", acme), "Denied. ")
		take(`{"rule": "quota", "key": "acme", "limit": "5000/month calendar"}`)
		idle.want(idle.ask("POST", "/peek", acme), "1,001 used. That leaves 0 if the customer has the usual 1,000 per calendar month.")
		idle.want(idle.browse("/limit", form("rule", "quota", "all", "keys", "limit", "1200/month calendar", "until", "1h")), "lowers everybody who has more than 1,200")
	})
}

func TestFindKnowsTheOwnLimit(t *testing.T) {
	var db tenantRules
	s := serverOn(t, newServer(t).node, admin.Options{Rules: db.listed, Find: func(_ context.Context, name string) ([]admin.Bucket, error) {
		return []admin.Bucket{{Rule: db.of(name), Key: name}}, nil
	}})
	serveBy(s.node, db.of)("big", 20)
	w := s.browse("/peek", form("field:header X-Tenant", "big"))
	s.wantCards(w, "tenant plain: 20 of 50 used") // the key is the customer's name

	w = s.browse("/peek", form("field:customer", "big", "field:header X-Tenant", "big"))
	s.want(w, "20 of 50 used, 30 left")
	s.wantNot(w, "Unknown")
	s.wantResult(s.confirm("/limit", form("field:customer", "big", "rule", "tenant", "limit", "60/hour fixed", "until", "1h")), "good", "has 60 per hour")
}

// withTenants returns a page beside a service whose tenant big has used 20 tokens.
func withTenants(t *testing.T) (s *server, serve func(tenant string, requests int) bool) {
	var db tenantRules
	s = serverOn(t, newServer(t).node, admin.Options{Rules: db.listed})
	serve = serveBy(s.node, db.of)
	serve("big", 20)
	return s, serve
}

// The form for the customer's own limit is closed, and says that it only checks.
func TestEnteredLimitStays(t *testing.T) {
	s, _ := withTenants(t)
	const count = "count:10 per 1 hour fixed"
	page := s.browse("/peek", form("field:header X-Tenant", "big", "field:address", "192.0.2.1"))
	s.want(page, `<details class="own"><summary>Check with their own limit`)
	s.want(page, "This only checks, and changes nothing.")
	refused := s.browse("/peek", rowForm(page, "peek", count, "many"))
	s.wantResult(refused, "bad", "is not a whole number")
	s.want(refused, `<details class="own" open>`)
	s.want(s.ask("POST", "/peek", form("key", "big", "limit", "5000")), `"Error":"limit: write the limit as`)

	page = s.browse("/peek", rowForm(page, "peek", count, "60"))
	s.wantCards(page, "tenant plain: Only a check of the limit that you entered. 20 of 60 used, 40 left", "api plain")
	page = s.confirm("/give", rowForm(page, "give", "tokens", "5"))
	s.wantResult(page, "good", "5 tokens back")
	s.want(page, "15 used, 45 left")
	s.want(s.browse("/limit", rowForm(page, "limit", "count:60 per 1 hour fixed", "70", "until", "1h")), "from 60 per hour fixed to 70 per hour fixed.")
}

// withOwnLimit runs a test on 1 January, with a rule under which acme has brought its own limits.
func withOwnLimit(t *testing.T, usual, own string, test func(s *server, own *bucket.Rule)) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules = []*bucket.Rule{bucket.MustRule("api", usual), bucket.MustRule("search", "9/hour")}
		ownlimit.Report(t.Context(), s.node, bucket.MustRule("api", own))
		test(s, bucket.MustRule("api", own))
	})
}

// A limit that the operator leaves blank stays unknown.
func TestOwnLimitWithTwoParts(t *testing.T) {
	const rate = "count:10 per 1 hour fixed"
	withOwnLimit(t, "10/hour fixed; quota = 1000/month calendar", "5000/hour fixed; quota = 9000/month calendar", func(s *server, own *bucket.Rule) {
		s.use(own, "acme", 2000)
		s.use(s.rules[1], "acme", 1)
		page := s.lookUp("acme")
		s.wantCards(s.browse("/peek", rowForm(page, "peek", rate, "5000", quotaField, "")),
			"api warn: Only a check of the limit that you entered. 2,000 used. That leaves 0 if the customer has the usual 1,000 per calendar month (quota).")
		s.wantCards(s.browse("/peek", rowForm(page, "peek", rate, "5000", quotaField, "9000")), "api plain: Only a check of the limit that you entered. 2,000 of 5,000 used", "search plain")
		s.use(own, "hasty", 20)
		s.wantCards(s.browse("/peek", rowForm(s.lookUp("hasty"), "peek", rate, "20")), "api bad") // whatever the quota is
		s.wantEffects(s.ask("POST", "/limit", rowForm(page, "limit", quotaField, "20000", "until", "1h")),
			"api: 20,000 per calendar month (quota) replaces the customer's limit, whether that is lower or higher.")
	})
}

func TestTokensBackUnderAnOwnLimit(t *testing.T) {
	for usual, want := range map[string]string{
		"1000": "still denied under api if the customer has the usual 1,000 per calendar month.",
		"5000": "still denied if the rest fills a lower limit of the customer's own.",
	} {
		withOwnLimit(t, usual+"/month calendar", "2000/month calendar", func(s *server, own *bucket.Rule) {
			setup.Must(s, s.node.ImportQuota(s.Context(), own, "acme", 2600, time.Now()))
			page := s.confirm("/give", rowForm(s.lookUp("acme"), "give", "tokens", "300"))
			s.wantResult(page, "warn", want)
			s.want(page, "from 2,600 used to 2,300.")
			s.wantResult(s.confirm("/give", rowForm(page, "give", "tokens", "2300")), "good", "tokens back")
		})
	}
}

// The new limit is below the rule's, but above the customer's own.
func TestRaiseOfALowerOwnLimitInVain(t *testing.T) {
	withOwnLimit(t, "quota = 1000/month calendar", "quota = 500/month calendar", func(s *server, own *bucket.Rule) {
		setup.Must(s, s.node.ImportQuota(s.Context(), own, "acme", 700, time.Now()))
		page := s.confirm("/limit", rowForm(s.lookUp("acme"), "limit", quotaField, "600", "until", "1h"))
		s.wantResult(page, "warn", "But the key is denied under api. 700 of 600 used")
		s.wantCards(page, "api bad: Denied")
	})
}

// The rule's burst would lock the customer out.
func TestChangeOfAnOwnLimitAsksForTheBurst(t *testing.T) {
	const limit = "100 per 1 hour burst 10"
	withOwnLimit(t, limit, "100/hour burst 200", func(s *server, own *bucket.Rule) {
		s.use(own, "acme", 150)
		page := s.lookUp("acme")
		for _, numbers := range [][2]string{{"500", ""}, {"", "300"}} {
			s.wantResult(s.browse("/limit", rowForm(page, "limit", "count:"+limit, numbers[0], "burst:"+limit, numbers[1], "until", "1h")), "bad", "enter both the count and the burst")
		}
		s.wantResult(s.confirm("/limit", rowForm(page, "limit", "count:"+limit, "500", "burst:"+limit, "300", "until", "1h")), "good", "500 per hour burst 300")
		s.use(own, "acme", 150)
		// Now the page knows the burst.
		s.want(s.browse("/limit", rowForm(s.lookUp("acme"), "limit", "count:500 per 1 hour burst 300", "600", "until", "1h")), "to 600 per hour burst 300")
	})
	withOwnLimit(t, "100/hour", "100/hour burst 200", func(s *server, _ *bucket.Rule) {
		s.want(s.lookUp("acme"), `name="burst:100 per 1 hour"`)
		s.wantNot(s.lookUp("acme"), `name="burst:9 per 1 hour"`)
	})
}

// Such a customer has no bucket, so only the operator can tell.
func TestOwnLimitOfZero(t *testing.T) {
	s, serve := withTenants(t)
	serve("barred", 2)
	page := s.browse("/peek", form("key", "barred"))
	s.want(page, "A customer whose own limit is 0")
	s.wantCards(s.browse("/peek", rowForm(page, "peek", "count:10 per 1 hour fixed", "0")), "tenant bad")
}

// No middleware reports the limits that a program passes to the node, so the page goes by the listed rule.
func TestOwnLimitOfADirectCall(t *testing.T) {
	s := newServer(t)
	s.use(bucket.MustRule("login", "50/hour; 100/day"), "big", 20)
	s.wantCards(s.lookUp("big"), "login bad: Denied. 20 of 2 used")
}

// An override gives one plan a verdict, but the customer has the other plan.
func TestDenialUnderOnePlanIsNoVerdict(t *testing.T) {
	var db tenantRules
	trial := bucket.MustRule("tenant@trial", "5/hour fixed")
	s := serverOn(t, newServer(t).node, admin.Options{Rules: func() []*bucket.Rule { return append(db.listed(), trial) }})
	serve := serveBy(s.node, db.of)
	serve("big", 20)
	s.ask("POST", "/limit", form("rule", "tenant@trial", "all", "keys", "limit", "8/hour fixed", "until", "1h"))
	page := s.browse("/peek", form("key", "big"))
	if got := cardsOf(page)[0].plans["tenant@trial"]; !strings.HasPrefix(got, "Denied.") {
		t.Errorf("the verdict on trial is %q, want a denial", got)
	}
	s.wantNot(page, "verdict bad")
	if !serve("big", 1) {
		t.Error("big is denied")
	}
}

func TestOverrideSaysThatItReplacesOwnLimits(t *testing.T) {
	s, serve := withTenants(t)
	serve("small", 1)
	forAll := form("rule", "tenant", "all", "keys", "limit", "12/hour fixed", "until", "1h")
	for _, w := range []*httptest.ResponseRecorder{s.browse("/limit", forAll), s.ask("POST", "/limit", forAll)} {
		s.want(w, "lowers everybody who has more than 12 per hour fixed.")
	}
	if serve("big", 1) {
		t.Error("big is still allowed")
	}
	s.want(s.browse("/limit", form("rule", "tenant", "key", "small", "limit", "1/hour fixed", "until", "1h")), "from 12 per hour fixed to 1 per hour")
	s.wantNot(s.browse("/mode", form("rule", "tenant", "all", "keys", "mode", "off", "until", "1h")), "lowers")
}

// An edit of the rules file changes the limit of all keys, whatever their last request had.
func TestTopKeyIsJudgedByTheCurrentRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		load := func(text string) {
			s.rules = []*bucket.Rule{bucket.MustRule("api", text)}
			ownlimit.MarkAsFromFile(s.rules[0])
		}
		serve := serveBy(s.node, func(string) *bucket.Rule { return s.rules[0] })
		load("100/month calendar")
		serve("acme", 8)
		load("3/month calendar")
		serve("globex", 1)
		s.want(s.send("GET", "/", nil), "8 of 3 per calendar month")
		w := s.browse("/peek", form("rule", "api", "exact", "acme"))
		s.wantCards(w, "api bad: Denied. 8 of 3 used this month")
		s.wantResult(s.confirm("/give", form("rule", "api", "exact", "acme", "tokens", "5")), "warn", "is still denied")
		s.wantResult(s.confirm("/give", form("rule", "api", "exact", "acme", "tokens", "1")), "good", "1 token back")
		w = s.confirm("/limit", form("rule", "api", "exact", "acme", "limit", "200/month calendar", "until", "1h"))
		s.want(w, "<li>api: from 3 per calendar month to 200 per calendar month.")
		s.wantNot(w, "own limit")
	})
}

func TestOwnLimitsAfterAWeekend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules = []*bucket.Rule{bucket.MustRule("api", "1000/month calendar")}
		ownlimit.MarkAsFromFile(s.rules[0])
		for key, tt := range map[string]struct {
			limit string
			used  int64
		}{"big": {"50000", 20000}, "small": {"100", 100}} {
			change, _ := bucket.ParseChange(tt.limit + "/month calendar")
			own, _ := s.rules[0].Apply(change)
			ownlimit.Report(t.Context(), s.node, own)
			s.use(own, key, tt.used)
		}
		time.Sleep(3 * bucket.Day)
		for key, fact := range map[string]string{"big": "api warn: 20,000 used. That leaves 0", "small": "api plain: 100 used. That leaves 900"} {
			page := s.browse("/peek", form("key", key))
			s.wantCards(page, fact+" if the customer has the usual 1,000 per calendar month.")
		}
		s.want(s.send("GET", "/", nil), "100 of 100 per calendar month") // among the top keys
		s.want(s.browse("/limit", form("rule", "api", "key", "big", "limit", "2000/month calendar", "until", "1h")), "the key has used 20,000, so it will be denied")
	})
}

func TestOwnLimitAfterAnOverride(t *testing.T) {
	s, serve := withTenants(t)
	serve("big", 30)
	s.ask("POST", "/limit", form("rule", "tenant", "key", "big", "limit", "60/hour fixed", "until", "1h"))
	serve("big", 5)
	s.want(s.browse("/peek", form("key", "big")), "55 used, 5 left")
	s.endAll("tenant")
	page := s.browse("/peek", form("key", "big"))
	s.wantCards(page, "tenant warn: 55 used. That leaves 0 if the customer has the usual 10 per hour fixed.")
}

// A block decides, but what is left still depends on the customer's limit.
func TestBlockedKeyWithAnOwnLimit(t *testing.T) {
	s, _ := withTenants(t)
	s.ask("POST", "/block", form("rule", "tenant", "key", "big", "until", "1h"))
	page := s.browse("/peek", form("key", "big"))
	s.want(page, "Denied. The key is blocked")
	s.want(page, "<b>If the limit is 10 per hour fixed</b>")
}

// The customer has used up an own limit of 3. The known limits, which are fuller but have room, can't be the reason.
func TestLowerOwnLimitComesBeforeLimitsWithRoom(t *testing.T) {
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		s.rules = nil
		for i := range 55 {
			s.rules = append(s.rules, bucket.MustRule(fmt.Sprint("plain", i), "9/hour"))
			s.use(s.rules[i], "acme", 1)
		}
		s.rules = append(s.rules, bucket.MustRule("own", "100/hour"))
		ownlimit.Report(s.Context(), s.node, s.rules[55])
		s.use(bucket.MustRule("own", "3/hour"), "acme", 3)
		page := s.lookUp("acme")
		s.wantCards(page, "own plain: 3 used. That leaves 97 if the customer has the usual 100 per hour.", "plain0 plain")
		s.ask("POST", "/block", form("rule", "plain8", "key", "acme", "until", "1s"))
		s.wantCards(s.lookUp("acme"), "plain8 bad", "own plain")
		time.Sleep(time.Minute)

		page = s.browse("/peek", rowForm(page, "peek", "count:100 per 1 hour", "3"))
		s.wantCards(page, "own bad: Only a check")
		s.wantCards(s.confirm("/limit", rowForm(page, "limit", "count:3 per 1 hour", "9", "until", "1h")), "own plain: 3 of 9 used")
	})
}
