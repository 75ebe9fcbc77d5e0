package admin_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Customers change plans, and their own limits rise and fall. The rules file is edited, and usage is
// imported. Operators change limits and modes, give tokens back, and use the kill switch. After each step,
// a random replica's page judges a customer, who then sends a request.
func TestRandomVerdicts(t *testing.T) {
	sim.Long(t)
	for seed := range 3 * *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.RunReplicas(t, 2, func(c *sim.Cluster) {
				newTenantWorld(c.T, seed, c.Replicas[0].Node, c.Replicas[1].Node).run(100)
			})
		})
		// Days of gossip would take too long, so these have one replica.
		t.Run(fmt.Sprint("idle days, seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				newTenantWorld(t, seed, setup.Node(t, cluster.Config{})).run(100)
			})
		})
	}
}

// A tenantWorld is a service with one rule in several plans, whose customers may bring their own limits.
type tenantWorld struct {
	*testing.T
	Random       *rand.Rand
	shapes       []string // the rule's limits, with %d for the count
	penalty      string
	hasOwnLimits bool
	rules        []*bucket.Rule // the rules file
	plan         map[string]int // indexes in rules
	own          map[string]bucket.Change
	pages        []*server
	serveRate    func(tenant string, requests int) bool
	knownUntil   time.Time      // until when the page must know that calls have brought own limits
	verdicts     map[string]int // counts their kinds, for the log
}

// The customer "excepted" has an exception for all limits.
var customers = []string{"ann", "bob", "excepted"}

func newTenantWorld(t *testing.T, seed int, nodes ...*cluster.Node) *tenantWorld {
	w := &tenantWorld{T: t, Random: rand.New(rand.NewPCG(uint64(seed), uint64(len(nodes)))), plan: map[string]int{}, own: map[string]bucket.Change{}, verdicts: map[string]int{}}
	short := []string{"%d/hour", "%d/hour burst 4", "%d/hour fixed", "%d/hour sliding", "%d/hour log"}
	w.shapes = []string{short[w.Random.IntN(len(short))], "quota = %d/month calendar"}[:1+w.Random.IntN(2)]
	w.penalty, w.hasOwnLimits = []string{"", "; penalty 9/minute"}[w.Random.IntN(2)], seed%2 == 0
	if seed%3 == 2 {
		w.shapes, w.penalty = []string{"%d concurrent"}, ""
	}
	for _, name := range []string{"tenant", "tenant@gold", "tenant@trial"}[:max(1, w.Random.IntN(4))] {
		w.rules = append(w.rules, w.drawRule(name))
	}
	for _, node := range nodes {
		w.pages = append(w.pages, serverOn(t, node, admin.Options{Rules: func() []*bucket.Rule { return w.rules }}))
	}
	w.serveRate = serveBy(nodes[0], w.ruleOf)
	return w
}

func (w *tenantWorld) run(steps int) {
	for range steps {
		w.step()
		w.judge(w.anyCustomer())
	}
	w.Logf("%v: %v", w.shapes, w.verdicts)
}

func (w *tenantWorld) anyCustomer() string { return customers[w.Random.IntN(len(customers))] }

func (w *tenantWorld) drawRule(name string) *bucket.Rule {
	rule := bucket.MustRule(name, w.drawLimits(w.shapes).String()+w.penalty)
	if _, hasSlots := rule.Concurrent(); !hasSlots && w.Random.IntN(3) == 0 {
		rule = rule.LowPriority(50)
	}
	exception.Attach(rule, []exception.Exception{{Key: "excepted", Change: w.drawLimits(w.shapes)}})
	ownlimit.MarkAsFromFile(rule)
	return rule
}

func (w *tenantWorld) drawLimits(shapes []string) bucket.Change {
	var parts []string
	for _, shape := range shapes {
		count := []int{0, 2, 5, 10, 20, 50, 200}[w.Random.IntN(7)]
		if count == 0 {
			shape = strings.TrimSuffix(shape, " burst 4")
		}
		parts = append(parts, fmt.Sprintf(shape, count))
	}
	change, err := bucket.ParseChange(strings.Join(parts, "; "))
	setup.Must(w, err)
	return change
}

// ruleOf returns the rule that a customer's requests bring.
func (w *tenantWorld) ruleOf(key string) *bucket.Rule {
	rule, err := w.rules[w.plan[key]].Apply(w.own[key])
	setup.Must(w, err)
	return rule
}

// request sends a request of a customer, and reports whether it has passed.
func (w *tenantWorld) request(key string) bool {
	rule, node := w.ruleOf(key), w.pages[0].node
	if ownlimit.DiffersFromFile(rule) {
		w.knownUntil = time.Now().Add([]time.Duration{22 * time.Hour, 31 * bucket.Day}[len(w.shapes)-1])
	}
	if _, hasSlots := rule.Concurrent(); !hasSlots {
		return w.serveRate(key, 1)
	}
	ownlimit.Observe(w.Context(), node, rule)
	_, d, err := node.AcquireLease(w.Context(), rule, key, time.Minute)
	setup.Must(w, err)
	return d.Allowed
}

func (w *tenantWorld) step() {
	s, key, plan := w.pages[0], w.anyCustomer(), w.Random.IntN(len(w.rules))
	mode := []string{"shadow", "off"}[w.Random.IntN(2)]
	act := func(path string, pairs ...string) {
		scope := [][]string{{"key", key}, {"key", key}, {"all", "keys"}}[w.Random.IntN(3)]
		s.ask("POST", path, form(append(append(pairs, scope...), "rule", w.rules[plan].FullName(), "until", "20s")...))
	}
	switch w.Random.IntN(20) {
	case 0, 1:
		if w.hasOwnLimits {
			w.own[key] = w.drawLimits(w.shapes)
		}
	case 2:
		act("/limit", "limit", w.drawLimits(w.shapes[w.Random.IntN(len(w.shapes)):]).String())
	case 3:
		act([]string{"/block", "/mode", "/reset", "/give"}[w.Random.IntN(4)], "mode", mode, "tokens", "3")
	case 4:
		time.Sleep(time.Duration(w.Random.Int64N(int64(20 * time.Second))))
	case 5:
		s.endAll([]string{"", "tenant"}[w.Random.IntN(2)])
	case 6:
		s.ask("POST", "/mode", form("all", "rules", "mode", mode, "until", "4s"))
	case 7: // two blocks at once, either of which may be the longer one
		s.ask("POST", "/block", form("rule", "tenant", "key", key, "until", "6s"))
		_ = s.node.Block(w.Context(), w.rules[0], key, time.Duration(3+9*w.Random.IntN(2))*time.Second) // fails under slots
		w.judge(key)
	case 8:
		if len(w.pages) == 1 {
			time.Sleep(3 * bucket.Day)
		}
	case 9:
		w.plan[key] = plan
	case 10:
		w.rules[plan] = w.drawRule(w.rules[plan].FullName())
	case 11:
		_ = s.node.ImportQuota(w.Context(), w.ruleOf(key), key, w.Random.Int64N(60), time.Now()) // fails without a quota
	default:
		for range w.Random.IntN(6) {
			w.request(key)
		}
	}
	time.Sleep(time.Second + 7*time.Millisecond) // for cached denials, and so that no override ends during a lookup
}

// judge compares three lookups with the next request: with the key alone, with the plan, and with the
// customer's own limits too.
func (w *tenantWorld) judge(key string) {
	rule, listed, s := w.ruleOf(key), w.rules[w.plan[key]], w.pages[w.Random.IntN(len(w.pages))]
	isUsual := !ownlimit.DiffersFromFile(rule)
	if !isUsual && time.Now().After(w.knownUntil) { // until a call has brought an own limit, nobody can know of any
		w.request(key)
		time.Sleep(time.Second)
	}
	withPlan := []string{"rule", "tenant", "key", key, "field:plan", cmp.Or(rule.Plan(), "@")}
	alone, onPlan := s.cards(form(withPlan[:4]...))[0], s.cards(form(withPlan...))[0]
	entered := s.cards(form(append(withPlan, "limit", bucket.Change{Limits: rule.Limits()}.String())...))[0]
	usage, err := s.node.Usage(w.Context(), rule, key)
	setup.Must(w, err)
	usual := s.node.InForce(listed, key).Limits()
	isAllowed := w.request(key)

	for _, c := range []shownCard{alone, onPlan, entered} {
		fail := func(what string) {
			w.Errorf("%s has %v, has used %+v, and is allowed: %t. But the page has the wrong %s: %+v", key, rule, usage.Limits, isAllowed, what, c)
		}
		w.verdicts[c.tone+" "+claimOf(c.verdict)]++
		if c.tone == "good" && !isAllowed || c.tone == "bad" && isAllowed {
			fail("color")
		}
		for _, verdict := range []string{c.verdict, c.plans[rule.FullName()]} {
			claim, isConditional := claimOf(verdict), strings.Contains(verdict, "if the customer has")
			if holds := isUsual || !isConditional; holds && claim != "" && (claim == "allowed") != isAllowed {
				fail("verdict")
			}
			if _, named, ok := strings.Cut(verdict, "has the usual "); ok && !slices.ContainsFunc(usual, func(l bucket.Limit) bool { return strings.HasPrefix(named, format.Limit(l)) }) {
				fail("condition")
			}
		}
		for i, u := range usage.Limits {
			if n := c.numbers[i]; n[0] != format.Number(u.Used) || n[1] != "" && n[1] != format.Number(u.Remaining) {
				fail("numbers")
			}
		}
		if found := blockedFor.FindStringSubmatch(c.verdict); found != nil {
			if said, _ := time.ParseDuration(found[1] + "s"); said < usage.BlockedFor {
				fail("end of the block")
			}
		}
	}
	mustBeFirm := []shownCard{entered}
	if !w.hasOwnLimits {
		mustBeFirm = append(mustBeFirm, onPlan)
	}
	for _, c := range mustBeFirm {
		if claimOf(c.verdict) == "" || strings.Contains(c.verdict, " if ") || c.numbers[0][1] == "" {
			w.Errorf("%s has %v, and the page can know that. But it has no firm verdict: %+v", key, rule, c)
		}
	}
}

var blockedFor = regexp.MustCompile(`blocked for (\d+) s`)

// claimOf returns "allowed" or "denied", or "" if a verdict says neither.
func claimOf(verdict string) string {
	switch {
	case strings.Contains(verdict, "Allowed"), strings.Contains(verdict, "nothing counts"):
		return "allowed"
	case strings.Contains(verdict, "Denied"):
		return "denied"
	}
	return ""
}
