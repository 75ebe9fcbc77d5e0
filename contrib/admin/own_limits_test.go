package admin_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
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
		for tenant, tt := range map[string]struct{ limit, fact, want string }{"big": {"50/hour fixed", "20 of the 50", "Allowed for"}, "small": {"2/hour fixed", "2 of the 2", "Denied: "}} {
			w := idle.ask("POST", "/peek", form("rule", "tenant", "key", tenant))
			idle.want(w, tt.fact+" per hour fixed under which it was last counted")
			idle.wantNot(w, "Decision")
			idle.want(idle.browse("/peek", form("rule", "tenant", "key", tenant, "limit", tt.limit)), tt.want)
		}
		page := idle.browse("/peek", form("key", "big"))
		idle.want(page, "<span>20 used</span>")
		idle.wantNot(page, " left")
		idle.want(idle.confirm("/give", form("rule", "tenant", "key", "big", "tokens", "1")), "50 per hour fixed: from 20 used to 19.")
		idle.want(idle.browse("/peek", form("key", "nosuchcustomer")), "Check for a typo")
		idle.ask("POST", "/block", form("rule", "tenant", "key", "big", "until", "1h"))
		idle.want(idle.ask("POST", "/peek", form("rule", "tenant", "key", "big")), "Denied: the key is blocked")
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
		idle.wantNot(w, "Allowed")
		idle.want(idle.browse("/peek", form("key", "acme", "limit", contract.Text())), "Options.Find")
	})
}

func TestExampleOfAnOwnLimitFitsTheRule(t *testing.T) {
	for _, text := range []string{"10/hour", "5/second burst 9; quota = 1000/month calendar from 17; policy deny"} {
		rule := bucket.MustRule("tenant", text)
		s := serverOn(t, newServer(t).node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }})
		ownlimit.Report(t.Context(), s.node, rule)
		page := s.browse("/peek", form("key", "acme")).Body.String()
		_, example, _ := strings.Cut(page, `name="own" value="" placeholder="such as `)
		example, _, _ = strings.Cut(example, `"`)
		s.want(s.browse("/peek", form("key", "acme", "limit", example)), "No usage: ")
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
			idle.want(page, "Denied: ")
			idle.want(idle.confirm("/reset", rowForm(page, "reset")), "from 1,000 used to 0.")
		}
		acme := form("rule", "quota", "key", "acme")
		take(`{"rule": "quota", "key": "acme", "cost": 1000}`)
		idle.want(idle.ask("POST", "/peek", acme), "Denied: ")
		take(`{"rule": "quota", "key": "acme", "limit": "5000/month calendar"}`)
		idle.want(idle.ask("POST", "/peek", acme), "1,001 of the 5,000 per calendar month under which it was last counted")
		idle.want(idle.browse("/limit", form("rule", "quota", "all", "keys", "limit", "1200/month calendar", "until", "1h")), "lowers everybody who has more than 1,200")
	})
}

func TestLimitsOfTheLastRequestAndOfFind(t *testing.T) {
	var db tenantRules
	s := serverOn(t, newServer(t).node, admin.Options{Rules: db.listed, Find: func(_ context.Context, name string) ([]admin.Bucket, error) {
		return []admin.Bucket{{Rule: db.of(name), Key: name}}, nil
	}})
	serveBy(s.node, db.of)("big", 20)
	w := s.browse("/peek", form("field:header X-Tenant", "big"))
	s.want(w, "20 of the 50 per hour fixed")
	s.wantNot(w, "verdict bad")
	s.wantNot(w, "several plans")

	w = s.browse("/peek", form("field:customer", "big", "field:header X-Tenant", "big"))
	s.want(w, "Allowed for a cost of 1.")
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

// rowForm returns the hidden fields of the form in a page's first row that posts to path.
func rowForm(page *httptest.ResponseRecorder, path string) url.Values {
	_, row, _ := strings.Cut(page.Body.String(), `class="bucket"`)
	_, f, _ := strings.Cut(row, `action="`+path+`"`)
	return hiddenFields(f)
}

func TestEnteredLimitStays(t *testing.T) {
	s, _ := withTenants(t)
	check := rowForm(s.browse("/peek", form("field:header X-Tenant", "big")), "peek")
	check.Set("own", "5000")
	page := s.browse("/peek", check)
	s.want(page, "write the limit as “10 per 1 hour fixed”")
	s.want(page, `name="own" value="5000" placeholder`)
	s.want(page, "20 of the 50 per hour")
	s.want(s.ask("POST", "/peek", form("key", "big", "limit", "5000")), `"Error":"limit: write the limit as`)

	check.Set("own", "60/hour fixed")
	give := rowForm(s.browse("/peek", check), "give")
	give.Set("tokens", "5")
	s.want(s.browse("/give", give), "60 per hour fixed: from 20 used to 15.")
	page = s.confirm("/give", give)
	s.want(page, "15 used, 45 left")
	s.want(page, "Allowed for a cost of 1.")
}

func TestLimitOfZeroHasOneRow(t *testing.T) {
	s, serve := withTenants(t)
	serve("barred", 2)
	page := s.browse("/peek", form("key", "barred"))
	s.want(page, "last request at this replica brought 0 per hour fixed.")
	s.wantNot(page, "Check for a typo")
	if rows := strings.Count(page.Body.String(), `class="bucket"`); rows != 1 {
		t.Errorf("the lookup has %d rows, want 1", rows)
	}
}

// No middleware reports the limits that a program passes to the node.
func TestOwnLimitOfADirectCall(t *testing.T) {
	s := newServer(t)
	s.use(bucket.MustRule("login", "50/hour; 100/day"), "big", 20)
	w := s.ask("POST", "/peek", form("rule", "login", "key", "big"))
	s.want(w, "20 of the 50 per hour and 20 of the 100 per day")
	s.wantNot(w, "Decision")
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
	s.want(page, "This applies only if the customer has this plan. Denied: ")
	s.wantNot(page, "verdict bad")
	if !serve("big", 1) {
		t.Error("big is denied")
	}
}

func TestOverrideSaysWhomItLowers(t *testing.T) {
	s, serve := withTenants(t)
	serve("small", 1)
	forAll := form("rule", "tenant", "all", "keys", "limit", "12/hour fixed", "until", "1h")
	for _, w := range []*httptest.ResponseRecorder{s.browse("/limit", forAll), s.ask("POST", "/limit", forAll)} {
		s.want(w, "lowers everybody who has more than 12 per hour fixed.")
		s.want(w, "it lowers big (from 50 per hour fixed).")
	}
	if serve("big", 1) {
		t.Error("big is still allowed")
	}
	s.want(s.browse("/limit", form("rule", "tenant", "key", "small", "limit", "1/hour fixed", "until", "1h")), "lowers it if that is more than 1 per hour")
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
		s.want(w, "The rule&#39;s usual limit is 3 per calendar month.")
		s.want(w, "Under that limit the key is denied.")
		s.wantResult(s.confirm("/give", form("rule", "api", "exact", "acme", "tokens", "5")), "warn", "may still be denied")
		s.wantResult(s.confirm("/give", form("rule", "api", "exact", "acme", "tokens", "1")), "good", "1 token back")
		w = s.confirm("/limit", form("rule", "api", "exact", "acme", "limit", "200/month calendar", "until", "1h"))
		s.want(w, "<li>api: from 3 per calendar month to 200 per calendar month.")
		s.wantNot(w, "own limit")
	})
}

// The cluster forgets after two days that a rule has customers with their own limits.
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
		for key, fact := range map[string]string{"big": "20,000 of the 50,000", "small": "100 of the 100"} {
			page := s.browse("/peek", form("key", key))
			s.want(page, "The key has used "+fact+" per calendar month under which it was last counted.")
			s.want(page, `name="own"`)
			s.wantNot(page, "Denied")
			s.wantNot(page, " left")
		}
		s.want(s.send("GET", "/", nil), "100 of 100 per calendar month") // among the top keys
		s.want(s.browse("/limit", form("rule", "api", "key", "big", "limit", "2000/month calendar", "until", "1h")), "it lowers big (from 50,000 per calendar month)")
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
	s.want(page, `warn">The key has used 55 of the 60 per hour fixed under which it was last counted.`)
	s.want(page, "It was last counted under an override that has ended.")
	s.want(page, "Last counted under")
	s.wantNot(page, " left")

	s.use(bucket.MustRule("tenant", "60/hour fixed"), "ann", 1)
	s.wantNot(s.browse("/peek", form("key", "ann")), "override that has ended")
}

// A block decides, but what is left still depends on the customer's limit.
func TestBlockedKeyWithAnOwnLimit(t *testing.T) {
	s, _ := withTenants(t)
	s.ask("POST", "/block", form("rule", "tenant", "key", "big", "until", "1h"))
	page := s.browse("/peek", form("key", "big"))
	s.want(page, "Denied: the key is blocked")
	s.wantNot(page, " left")
}
