package admin_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// Customers' own limits rise and fall, while operators change limits and modes, end overrides, and use
// the kill switch, and while the service bans keys. After each step, a random replica judges a
// customer, who then sends a request.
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
				node := setup.Node(t, cluster.Config{})
				newTenantWorld(t, seed, node).run(100)
			})
		})
	}
}

// A tenantWorld is a service whose customers may bring their own limits, as with the JSON API.
type tenantWorld struct {
	*testing.T
	Random      *rand.Rand
	shapes      []string // the rule's limits, with %d for the count
	usual       *bucket.Rule
	own         map[string]*bucket.Rule
	pages       []*server
	serve       func(tenant string, requests int) bool
	isAnnounced bool           // a request has brought an own limit since the last idle days
	verdicts    map[string]int // counts their kinds, for the log
}

// The customer "excepted" has an exception for all limits.
var customers = []string{"ann", "bob", "excepted"}

func newTenantWorld(t *testing.T, seed int, nodes ...*cluster.Node) *tenantWorld {
	w := &tenantWorld{T: t, Random: rand.New(rand.NewPCG(uint64(seed), 0)), own: map[string]*bucket.Rule{}, verdicts: map[string]int{}}
	short := []string{"%d/hour", "%d/hour burst 4", "%d/hour fixed", "%d/hour sliding", "%d/hour log"}
	w.shapes = []string{short[w.Random.IntN(len(short))], "quota = %d/month calendar"}[:1+w.Random.IntN(2)]
	penalty := []string{"", "; penalty 9/minute"}[w.Random.IntN(2)]
	w.usual = bucket.MustRule("tenant", w.drawLimits(w.shapes).String()+penalty)
	exception.Attach(w.usual, []exception.Exception{{Key: "excepted", Change: w.drawLimits(w.shapes)}})
	ownlimit.MarkAsFromFile(w.usual)
	for _, node := range nodes {
		w.pages = append(w.pages, serverOn(t, node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{w.usual} }}))
	}
	w.serve = serveBy(nodes[0], func(tenant string) *bucket.Rule {
		if own := w.own[tenant]; own != nil {
			w.isAnnounced = true
			return own
		}
		return w.usual
	})
	return w
}

func (w *tenantWorld) run(steps int) {
	for range steps {
		w.step()
		w.judge(w.anyCustomer())
	}
	w.Logf("%v: %v", w.usual, w.verdicts)
}

func (w *tenantWorld) anyCustomer() string { return customers[w.Random.IntN(len(customers))] }

func (w *tenantWorld) drawLimits(shapes []string) bucket.Change {
	var parts []string
	for _, shape := range shapes {
		count := []int{0, 2, 5, 10, 50, 200}[w.Random.IntN(6)]
		if namesBurst := count > 0 && w.Random.IntN(2) == 0; !namesBurst {
			shape = strings.TrimSuffix(shape, " burst 4")
		}
		parts = append(parts, fmt.Sprintf(shape, count))
	}
	change, err := bucket.ParseChange(strings.Join(parts, "; "))
	setup.Must(w, err)
	return change
}

func (w *tenantWorld) step() {
	s, key := w.pages[0], w.anyCustomer()
	mode := []string{"shadow", "off"}[w.Random.IntN(2)]
	act := func(path string, pairs ...string) {
		scope := [][]string{{"key", key}, {"key", key}, {"all", "keys"}}[w.Random.IntN(3)]
		s.ask("POST", path, form(append(append(pairs, scope...), "rule", "tenant", "until", "30s")...))
	}
	switch w.Random.IntN(16) {
	case 0, 1:
		own, err := w.usual.Apply(w.drawLimits(w.shapes))
		if err != nil || own.Text() == w.usual.Text() {
			return
		}
		if w.own[key] = own; !w.isAnnounced { // until a request has brought an own limit, nobody can know of any
			w.serve(key, 1)
		}
	case 2:
		act("/limit", "limit", w.drawLimits(w.shapes[w.Random.IntN(len(w.shapes)):]).String())
	case 3:
		act([]string{"/block", "/mode", "/reset"}[w.Random.IntN(3)], "mode", mode)
	case 4:
		time.Sleep(time.Duration(w.Random.Int64N(int64(20 * time.Second))))
	case 5:
		s.endAll([]string{"", "tenant"}[w.Random.IntN(2)])
	case 6:
		s.ask("POST", "/mode", form("all", "rules", "mode", mode, "until", "4s"))
	case 7: // two blocks at once, either of which may be the longer one
		s.ask("POST", "/block", form("rule", "tenant", "key", key, "until", "6s"))
		setup.Must(w, s.node.Block(w.Context(), w.usual, key, time.Duration(3+9*w.Random.IntN(2))*time.Second))
		w.judge(key)
	case 8:
		if len(w.pages) == 1 {
			time.Sleep(3 * bucket.Day)
			w.isAnnounced = false
		}
	default:
		w.serve(key, w.Random.IntN(6))
	}
	time.Sleep(time.Second + 7*time.Millisecond) // for cached denials, and so that no override ends during a lookup
}

// judge compares the page's verdicts, with and without the customer's limit, with the next request.
func (w *tenantWorld) judge(key string) {
	lookups := []url.Values{form("rule", "tenant", "key", key)}
	if own := w.own[key]; own != nil {
		lookups = append(lookups, form("rule", "tenant", "key", key, "limit", bucket.Change{Limits: own.Limits()}.String()))
	}
	type row struct {
		Verdict  string
		Decision *struct{ Allowed bool }
	}
	// After idle days, only a key's usage can show that it has its own limit.
	if own := w.own[key]; own != nil && !w.isAnnounced && !w.wasCountedOtherwise(key) {
		lookups = lookups[1:]
	}
	var rows []row
	for _, f := range lookups {
		var got struct{ Buckets []row }
		response := w.pages[w.Random.IntN(len(w.pages))].ask("POST", "/peek", f)
		if err := json.Unmarshal(response.Body.Bytes(), &got); err != nil || len(got.Buckets) != 1 {
			w.Fatalf("POST /peek %v = %s, want one bucket", f, response.Body)
		}
		r := got.Buckets[0]
		keepsOwnBurst := strings.Contains(w.shapes[0], "burst") // unless the exception names one
		canKnow := f.Has("limit") || len(w.own) == 0 && !w.wasCountedOtherwise(key) || key == "excepted" && !keepsOwnBurst
		if isShadow := strings.Contains(r.Verdict, "shadow mode"); canKnow && r.Decision == nil && !isShadow || strings.Contains(r.Verdict, "Unknown") {
			w.Errorf("POST /peek %v has no verdict, but can know: %s", f, r.Verdict)
		}
		rows = append(rows, r)
	}
	page := w.pages[0].browse("/peek", lookups[0]).Body.String()
	w.judgeBlock(key, page)
	isAllowed := w.serve(key, 1)
	w.judgeRemaining(key, page, isAllowed)
	for _, r := range rows {
		saysAllowed, saysDenied := strings.HasPrefix(r.Verdict, "Allowed"), strings.HasPrefix(r.Verdict, "Denied")
		w.verdicts[strings.TrimRight(strings.Fields(r.Verdict)[0], ":,")]++
		if saysAllowed && !isAllowed || saysDenied && isAllowed || r.Decision != nil && r.Decision.Allowed != isAllowed {
			w.Errorf("%s, with the own rule %v, is allowed: %t. But the page said: %s", key, w.own[key], isAllowed, r.Verdict)
		}
	}
}

// wasCountedOtherwise reports whether a key has usage under a limit that is neither usual nor in force.
func (w *tenantWorld) wasCountedOtherwise(key string) bool {
	return !slices.EqualFunc(w.usage(key).Limits, w.usual.Limits(), func(u bucket.LimitUsage, usual bucket.Limit) bool {
		return slices.Contains([]bucket.Limit{{}, u.Limit, usual}, u.CountedUnder)
	})
}

func (w *tenantWorld) usage(key string) bucket.Usage {
	usage, err := w.pages[0].node.Usage(w.Context(), w.usual, key)
	setup.Must(w, err)
	return usage
}

var (
	blockedFor = regexp.MustCompile(`blocked for (\d+) s`)
	remaining  = regexp.MustCompile(`<b>\d[^<]*</b><span class="meter.*? used, (\d+) left`)
)

// judgeBlock checks that a page names the longest of a key's blocks.
func (w *tenantWorld) judgeBlock(key, page string) {
	if found := blockedFor.FindStringSubmatch(page); found != nil {
		w.verdicts["blocked"]++
		if said, _ := time.ParseDuration(found[1] + "s"); said < w.usage(key).BlockedFor {
			w.Errorf("%s is blocked for %v, but the page said %v", key, w.usage(key).BlockedFor, said)
		}
	}
}

// judgeRemaining checks that a key passes if a page shows tokens left under each limit, and no other obstacle.
func (w *tenantWorld) judgeRemaining(key, page string, isAllowed bool) {
	left := remaining.FindAllStringSubmatch(page, -1)
	isUsedUp := slices.ContainsFunc(left, func(found []string) bool { return found[1] == "0" })
	if len(left) < len(w.shapes) || isUsedUp || strings.Contains(page, "Denied: the key ") {
		return
	}
	w.verdicts["left"]++
	if !isAllowed {
		w.Errorf("%s, with the own rule %v, is denied. But the page said: %s", key, w.own[key], left[0][0])
	}
}
