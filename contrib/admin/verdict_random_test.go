package admin_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Customers change plans, and their own limits rise and fall. The rules file is edited, and usage is
// imported. Operators change limits and modes, give tokens back, and use the kill switch. After each step,
// a random replica's page judges a customer, who then sends a request with a random cost.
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
	route        http.Handler   // its requests have the headers X-Tenant and X-Cost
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
	cost := httpmw.CostBy(func(r *http.Request) (int64, error) { return strconv.ParseInt(r.Header.Get("X-Cost"), 10, 64) })
	w.route = httpmw.New(nodes[0], httpmw.Header("X-Tenant")).
		RuleBy(func(r *http.Request) *bucket.Rule { return w.ruleOf(r.Header.Get("X-Tenant")) }, cost).Wrap(http.NotFoundHandler())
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
	exception.AttachTables(rule, exception.NewTable([]exception.Exception{{Key: "excepted", Change: w.drawLimits(w.shapes)}}), nil)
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

// drawCost returns the cost of a request. A request for a slot has no cost, which counts as 1.
func (w *tenantWorld) drawCost() int64 {
	if _, hasSlots := w.rules[0].Concurrent(); hasSlots {
		return 1
	}
	return []int64{1, 1, 2, 3, 5, 12}[w.Random.IntN(6)]
}

// request sends a request of a customer, and reports whether it has passed.
func (w *tenantWorld) request(key string, cost int64) bool {
	rule, node := w.ruleOf(key), w.pages[0].node
	if ownlimit.DiffersFromFile(rule) {
		w.knownUntil = time.Now().Add([]time.Duration{22 * time.Hour, 31 * bucket.Day}[len(w.shapes)-1])
	}
	if _, hasSlots := rule.Concurrent(); !hasSlots {
		response, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		r.Header = http.Header{"X-Tenant": {key}, "X-Cost": {fmt.Sprint(cost)}}
		w.route.ServeHTTP(response, r)
		return response.Code == http.StatusNotFound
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
			w.request(key, w.drawCost())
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
		w.request(key, 1)
		time.Sleep(time.Second)
	}
	withPlan := []string{"rule", "tenant", "key", key, "field:plan", cmp.Or(rule.Plan(), "@")}
	alone, onPlan := s.cards(form(withPlan[:4]...))[0], s.cards(form(withPlan...))[0]
	entered := s.cards(form(append(withPlan, "limit", bucket.Change{Limits: rule.Limits()}.String())...))[0]
	usage, err := s.node.Usage(w.Context(), rule, key)
	setup.Must(w, err)
	usual, cost := s.node.InForce(listed, key).Limits(), w.drawCost()
	// Only then do the limits alone decide, so that a request passes exactly if its cost is left.
	isUpToLimits := s.node.InForce(rule, key).Mode() == bucket.Enforce && usage.BlockedFor == 0 && !slices.ContainsFunc(usage.Penalties, isUsedUp)
	room := w.mostThatPasses(key)
	isAllowed := w.request(key, cost)

	for _, c := range []shownCard{alone, onPlan, entered} {
		fail := func(what string) {
			w.Errorf("%s has %v, has used %+v, can take %d, and a cost of %d is allowed: %t. But the page has the wrong %s: %+v", key, rule, usage.Limits, room, cost, isAllowed, what, c)
		}
		w.verdicts[c.tone]++
		if c.tone == "good" || c.tone == "bad" && isAllowed {
			fail("color")
		}
		for _, verdict := range []string{c.verdict, c.plans[rule.FullName()]} {
			if strings.Contains(verdict, "Allowed") || strings.Contains(verdict, "Denied") && isAllowed {
				fail("verdict")
			}
			if _, named, ok := strings.Cut(verdict, "has the usual "); ok && !slices.ContainsFunc(usual, func(l bucket.Limit) bool { return strings.HasPrefix(named, format.Limit(l)) }) {
				fail("condition")
			}
		}
		if found := blockedFor.FindStringSubmatch(c.verdict); found != nil {
			if said, _ := time.ParseDuration(found[1] + "s"); said < usage.BlockedFor {
				fail("end of the block")
			}
		}
		if len(c.plans) > 0 {
			continue
		}
		meters := c.meters[:len(usage.Limits)]
		for i, m := range meters {
			if m.used != format.Number(usage.Limits[i].Used) {
				fail("usage")
			}
		}
		if found := statedRest.FindStringSubmatch(c.verdict); found != nil && !slices.ContainsFunc(meters, func(m shownMeter) bool { return m.left == found[1]+found[2] }) {
			fail("rest in the first line")
		}
		if holds := isUsual || !hasCondition(c); holds && isUpToLimits {
			w.verdicts["rests"]++
			if left := leastLeft(meters); left != room || isAllowed != (cost <= left) {
				fail("rest")
			}
		}
	}
	mustBeFirm := []shownCard{entered}
	if !w.hasOwnLimits {
		mustBeFirm = append(mustBeFirm, onPlan)
	}
	for _, c := range mustBeFirm {
		isSilent := room == 0 && c.tone != "bad" && !strings.Contains(c.verdict, "The limit is 0")
		if isSilent || hasCondition(c) || strings.Contains(c.verdict, " if ") {
			w.Errorf("%s has %v and can take %d, and the page can know that. But it doesn't say so: %+v", key, rule, room, c)
		}
	}
}

// mostThatPasses returns the highest cost, up to 1,000, that a customer's next request may have.
func (w *tenantWorld) mostThatPasses(key string) int64 {
	rule, node := w.ruleOf(key), w.pages[0].node
	passes := func(cost int) bool {
		d, err := node.Peek(w.Context(), rule, key, int64(cost))
		setup.Must(w, err)
		return d.Allowed
	}
	if _, hasSlots := rule.Concurrent(); hasSlots && passes(1) {
		usage, err := node.Usage(w.Context(), rule, key)
		setup.Must(w, err)
		return max(1, usage.Limits[0].Remaining)
	} else if hasSlots {
		return 0
	}
	return int64(sort.Search(1000, func(cost int) bool { return !passes(cost + 1) }))
}

var (
	blockedFor = regexp.MustCompile(`blocked for (\d+) s`)
	statedRest = regexp.MustCompile(`(\d+) left|That leaves (\d+)`)
)

func isUsedUp(u bucket.LimitUsage) bool { return u.Remaining == 0 }

func hasCondition(c shownCard) bool {
	return slices.ContainsFunc(c.meters, func(m shownMeter) bool { return m.isConditional })
}

func leastLeft(meters []shownMeter) int64 {
	least := int64(math.MaxInt64)
	for _, m := range meters {
		left, _ := strconv.ParseInt(m.left, 10, 64)
		least = min(least, left)
	}
	return least
}
