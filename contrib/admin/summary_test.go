package admin_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests tell stories from support, and check the summary and the order of the cards.

// withoutRules runs a test on 1 January, on a page whose rules the test adds.
func withoutRules(t *testing.T, test func(s *server)) {
	withQuotas(t, func(s *server, _, _ *bucket.Rule) {
		s.rules = nil
		test(s)
	})
}

// addQuota adds a monthly quota, of which acme has used some tokens.
func (s *server) addQuota(name string, count, used int64) *bucket.Rule {
	rule := bucket.MustRule(name, fmt.Sprintf("quota = %d/month calendar", count))
	s.rules = append(s.rules, rule)
	if used > 0 {
		setup.Must(s, s.node.ImportQuota(s.Context(), rule, "acme", used, time.Now()))
	}
	return rule
}

// addQuotas adds n such quotas, whose names end in a number.
func (s *server) addQuotas(n int, name string, count, used int64) (rules []*bucket.Rule) {
	for i := range n {
		rules = append(rules, s.addQuota(fmt.Sprintf("%s%02d", name, i), count, used))
	}
	return rules
}

// allowOwnLimits lets the page know that some customer has brought their own limit under each rule.
func (s *server) allowOwnLimits(rules ...*bucket.Rule) {
	for _, rule := range rules {
		ownlimit.Report(s.Context(), s.node, rule)
	}
}

func TestSummary(t *testing.T) {
	const cost = " A request that costs more than is left is denied."
	killSwitch := func(s *server, mode string) {
		s.ask("POST", "/mode", form("all", "rules", "mode", mode, "until", "1h"))
	}
	for name, tt := range map[string]struct {
		story       func(s *server)
		tone, text  string // the whole summary
		first       string // the start of the first card
		asksForPlan bool
	}{
		"a customer is fine": {
			story: func(s *server) { s.addQuota("orders", 1000, 50); s.addQuota("search", 1000, 20) },
			tone:  "plain", text: "Nothing is used up. Fullest: orders (950 of 1,000 left).", first: "orders plain: 50 of 1,000 used this month, 950 left.",
		},
		"10 are left among 200 rules": {
			story: func(s *server) { s.addQuotas(199, "api", 1000, 100); s.addQuota("pdf", 100_000, 99_990) },
			tone:  "warn", text: "Nearly used up: pdf (10 of 100,000 left)." + cost, first: "pdf warn: 99,990 of 100,000 used this month, 10 left.",
		},
		"fuller quotas have thousands left": {
			story: func(s *server) { s.addQuotas(5, "api", 100_000, 96_000); s.addQuota("pdf", 200, 190) },
			tone:  "warn", first: "api00 warn",
			text: "Nearly used up: api00 (4,000 of 100,000 left), api01 (4,000 of 100,000 left), api02 (4,000 of 100,000 left) and 3 more. Least left: pdf (10 of 200 left)." + cost,
		},
		"a rate has fewer tokens than any quota": {
			story: func(s *server) {
				s.addQuota("orders", 1000, 500)
				s.addQuota("pdf", 60, 20)
				s.rules = append(s.rules, bucket.MustRule("rate", "5/second"))
				s.use(s.rules[2], "acme", 1)
			},
			tone: "plain", text: "Nothing is used up. Fullest: orders (500 of 1,000 left). Least left: pdf (40 of 60 left).", first: "orders plain",
		},
		"a limit is at exactly 80 %": {
			story: func(s *server) { s.addQuota("orders", 1000, 799); s.addQuota("pdf", 1000, 800) },
			tone:  "warn", text: "Nearly used up: pdf (200 of 1,000 left)." + cost, first: "pdf warn",
		},
		"a downgrade to a plan without the feature": {
			story: func(s *server) {
				s.use(bucket.MustRule("api@gold", "quota = 20000/month calendar"), "acme", 15_000)
				s.addQuota("api@free", 0, 0)
			},
			tone: "bad", text: "Denied by api.", first: "api@free bad: Denied. 15,000 used, and the limit is 0 per calendar month.",
		},
		"a limit of 0 among 60 rules": {
			story: func(s *server) { s.addQuotas(60, "api", 1000, 10); s.addQuotas(4, "legacy", 0, 0) },
			tone:  "plain", first: "api00 plain",
			text: "Nothing is used up. Fullest: api00 (990 of 1,000 left). A limit of 0 denies every request under legacy00, legacy01, legacy02, legacy03.",
		},
		"limits of 0 that the customer may not have": {
			story: func(s *server) {
				s.addQuota("api", 1000, 10)
				s.allowOwnLimits(s.addQuota("beta", 0, 0))
				s.addQuota("export@free", 0, 0)
				s.addQuota("export@gold", 10, 0)
			},
			tone: "plain", first: "api plain",
			text: "Nothing is used up. Fullest: api (990 of 1,000 left). Unless the customer has their own, the limit is 0 under beta. On some plans, the limit is 0 under export.",
		},
		"a limit of 0 beside a plan that decides": {
			story: func(s *server) {
				s.addQuotas(60, "plain", 1000, 500)
				s.addQuota("legacy", 0, 0)
				s.rules = append(s.rules, plansOf("api")...)
				s.use(s.rules[62], "acme", 50_000)
			},
			tone: "warn", text: "The plan decides under api. Least left: plain00 (500 of 1,000 left). A limit of 0 denies every request under legacy.",
			first: "api warn: 50,000 used. That fills 2 of 3 plans: trial, free.", asksForPlan: true,
		},
		"the smallest plan is nearly used up": {
			story: func(s *server) { s.addQuota("api@free", 1000, 990); s.addQuota("api@gold", 9000, 0) },
			tone:  "warn", text: "The plan decides under api. On free, api has 10 left.", first: "api warn: 990 used. That leaves 10 if on free.", asksForPlan: true,
		},
		"the usage is within every plan": {
			story: func(s *server) { s.addQuota("api@free", 1000, 300); s.addQuota("api@gold", 9000, 0) },
			tone:  "plain", text: "Nothing is used up. Fullest: api (700 of 1,000 left if on free).", first: "api plain: 300 used.",
		},
		"60 rules have own limits": {
			story: func(s *server) { s.allowOwnLimits(s.addQuotas(60, "own", 1000, 5000)...); s.addQuota("pdf", 1000, 990) },
			tone:  "warn", first: "pdf warn",
			text: "Nearly used up: pdf (10 of 1,000 left). Check whether the customer has their own limit under own00, own01, own02 and 57 more. If not, own00 has 0 left." + cost,
		},
		"the usual limit is nearly used up": {
			story: func(s *server) { s.addQuota("orders", 1000, 50); s.allowOwnLimits(s.addQuota("pdf", 1000, 990)) },
			tone:  "warn", first: "pdf warn: 990 used. That leaves 10 if the customer has the usual 1,000",
			text: "Check whether the customer has their own limit under pdf. If not, pdf has 10 left. No known limit is used up. Fullest: orders (950 of 1,000 left).",
		},
		"a block under the kill switch": {
			story: func(s *server) {
				s.addQuota("orders", 1000, 900)
				setup.Must(s, s.node.Block(s.Context(), s.addQuota("pdf", 1000, 0), "acme", time.Hour))
				killSwitch(s, "off")
			},
			tone: "warn", first: "pdf warn: Would be denied. The key is blocked for 1 h.",
			text: "In mode off, which denies nobody: pdf, orders. Mode enforce would deny under pdf. Nearly used up: orders (100 of 1,000 left).",
		},
		"a used-up quota under the kill switch": {
			story: func(s *server) { s.addQuota("pdf", 1000, 1000); s.addQuota("idle", 10, 0); killSwitch(s, "off") },
			tone:  "warn", text: "In mode off, which denies nobody: pdf. Mode enforce would deny under pdf.", first: "pdf warn: Would be denied. 1,000 of 1,000",
		},
		"a used-up quota in mode shadow": {
			story: func(s *server) { s.addQuota("pdf", 1000, 1000); killSwitch(s, "shadow") },
			tone:  "warn", text: "In mode shadow, which denies nobody: pdf. Mode enforce would deny under pdf.", first: "pdf warn: Would be denied.",
		},
		"one token is left under the kill switch": {
			story: func(s *server) { s.addQuota("pdf", 1000, 999); killSwitch(s, "off") },
			tone:  "warn", text: "In mode off, which denies nobody: pdf. Nearly used up: pdf (1 of 1,000 left).", first: "pdf warn: 999 of 1,000",
		},
		"an exempt key": {
			story: func(s *server) {
				s.addQuotas(60, "api", 1000, 0)
				exception.AttachTables(s.addQuota("pdf", 1000, 0), exception.NewTable([]exception.Exception{{Key: "acme", Change: bucket.Change{Mode: bucket.Off, HasMode: true}}}), nil)
			},
			tone: "plain", text: "In mode off, which denies nobody: pdf. Nothing is used up.", first: "pdf plain: No usage. The rule is in mode off.",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withoutRules(t, func(s *server) {
				tt.story(s)
				page := s.lookUp("acme")
				if got, want := summaryOf(page), tt.tone+": key acme "+tt.text; got != want {
					s.Errorf("the summary is\n%q, want\n%q", got, want)
				}
				s.wantCards(page, tt.first)
				if got := strings.Contains(page.Body.String(), planQuestion); got != tt.asksForPlan {
					s.Errorf("the page asks for the plan: %t, want %t", got, tt.asksForPlan)
				}
				if first := cardsOf(page)[0]; !first.isOpen && !tt.asksForPlan {
					s.Errorf("the first card is closed: %+v", first)
				}
				s.wantNot(page, "Allowed")
			})
		})
	}
}

func TestChecksOfTwoOwnLimitsBothCount(t *testing.T) {
	withoutRules(t, func(s *server) {
		s.allowOwnLimits(s.addQuotas(2, "own", 1000, 5000)...)
		check := func(page *httptest.ResponseRecorder, rule, count string) *httptest.ResponseRecorder {
			return s.browse("/peek", formIn(page, `data-rule="`+rule+`"`, "peek", quotaField, count))
		}
		page := check(check(s.lookUp("acme"), "own00", "50000"), "own01", "20000")
		s.wantSummary(page, "plain: key acme Nothing is used up. Fullest: own01 (15,000 of 20,000 left).")

		// Both outlast a correction, an action and another lookup, but not the customer.
		page = check(page, "own00", "10000")
		page = s.confirm("/give", formIn(page, `data-rule="own01"`, "give", "tokens", "1"))
		s.wantSummary(s.lookUpFrom(page, "field:key", "acme"), "plain: key acme Nothing is used up. Fullest: own00 (5,000 of 10,000 left).")
		s.wantNot(s.lookUpFrom(page, "field:key", "globex"), "Only a check")
	})
}

func (s *server) wantInOrder(page *httptest.ResponseRecorder, texts ...string) {
	s.Helper()
	rest, ok := page.Body.String(), false
	for _, text := range texts {
		if _, rest, ok = strings.Cut(rest, text); !ok {
			s.Fatalf("the page doesn't have %q in this order", texts)
		}
	}
}

// A gold customer, who is a top key, must not first see the denials of smaller plans.
func TestCardOfSeveralPlans(t *testing.T) {
	withQuotas(t, func(s *server, _, gold *bucket.Rule) {
		s.use(gold, "acme", 5000)
		page := s.browse("/peek", form("rule", "api", "exact", "acme"))
		s.wantInOrder(page, `class="bucket" data-rule="api">`, "If on api@gold", `aria-label="5 % used"`, "If on api@free", "If on api@trial")
	})
}

func TestEveryPlanCanBeChosen(t *testing.T) {
	for _, plans := range []int{12, 21} {
		withoutRules(t, func(s *server) {
			s.addQuotas(plans, "api@plan", 1000, 0)
			s.addQuota("apikey", 10, 10)
			page := s.lookUp("acme")
			s.want(page, fmt.Sprintf(` value="plan%02d"`, plans-1))
			s.wantInOrder(page, `data-rule="apikey"`, `id="plan"`, `data-rule="api"`)
		})
	}
}

// The operator types the next customer into another field, or knows only one of the two.
func TestSummaryNamesWhomItIsAbout(t *testing.T) {
	s := serverOn(t, newServer(t).node, admin.Options{})
	pdf := bucket.MustRule("pdf", "5/hour")
	httpmw.New(s.node, httpmw.Header("X-User")).With(pdf)
	s.use(pdf, "ann", 5)
	s.use(pdf, "bob", 1)
	s.use(s.rules[0], "192.0.2.7", 2)
	lookUp := func(user, address string) *httptest.ResponseRecorder {
		return s.browse("/peek", form("field:header X-User", user, "field:address", address))
	}
	s.wantSummary(lookUp("ann", "192.0.2.8"), "bad: address 192.0.2.8, header X-User ann Denied by pdf for ann.")
	s.wantSummary(lookUp("bob", ""), "plain: header X-User bob Nothing is used up. Fullest: pdf (4 of 5 left). Not checked: limits that count by address.")
	s.want(lookUp("bob", ""), "New customer")
}

func TestSummaryOfADeadOwner(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		s := pagesOf(c)[0]
		key := s.keyOwnedBy(c.Replicas[1])
		s.use(s.rules[0], key, 990)
		time.Sleep(time.Second)
		lookUp := form("rule", "quota", "key", key)
		c.Replicas[1].Pause()
		s.want(s.browse("/peek", lookUp), "so the usage may be higher under quota.")
		s.want(s.browse("/peek", form("rule", "quota", "key", c.Replicas[1].KeyOf(s.rules[0], 0))), "the usage may be higher") // and not a typo
		c.Replicas[1].Resume()
		time.Sleep(5 * time.Second)

		c.Replicas[1].Pause()
		c.Replicas[2].Pause()
		for i := 0; s.node.Locate(s.rules[0], key).Standby == c.Replicas[0].Name() || s.node.Locate(s.rules[0], key).Owner == c.Replicas[0].Name(); i++ {
			key = fmt.Sprint("other-", i)
		}
		page := s.lookUp(key)
		s.want(page, "The usage is unknown under quota")
		s.wantNot(page, "Nothing is")
		c.Replicas[1].Resume()
		c.Replicas[2].Resume()
	})
}

// A replica repeats the owner's denial for a moment. Behind a balancer, it may show the result of an action
// that another replica has just run.
func TestCachedDenialIsNotShown(t *testing.T) {
	for _, path := range []string{"/give", "/reset", "/unblock"} {
		t.Run(path, func(t *testing.T) {
			sim.RunReplicas(t, 2, func(c *sim.Cluster) {
				pages := pagesOf(c)
				owner, other := pages[0], pages[1]
				key := owner.keyOwnedBy(c.Replicas[0])
				if path == "/unblock" {
					setup.Must(c, owner.node.Block(c.Context(), owner.rules[0], key, time.Hour))
				} else {
					owner.use(owner.rules[0], key, 1000)
				}
				f := form("rule", "quota", "key", key)
				other.wantCards(other.browse("/peek", f), "quota bad")
				owner.ask("POST", path, form("rule", "quota", "key", key, "tokens", "500"))
				other.wantCards(other.browse("/peek", f), "quota plain")
			})
		})
	}
}
