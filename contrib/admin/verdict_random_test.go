package admin_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/test/sim"
)

// Customers' own limits rise and fall, while operators change limits and modes. After each step, a
// random replica judges a customer, who then sends a request.
func TestRandomVerdicts(t *testing.T) {
	sim.Long(t)
	for seed := range 3 * *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.RunReplicas(t, 2, func(c *sim.Cluster) {
				c.Random = rand.New(rand.NewPCG(uint64(seed), 0))
				w := newTenantWorld(c)
				for range 100 {
					w.step()
					w.judge(w.anyCustomer())
				}
				c.Logf("%v: %v", w.usual, w.verdicts)
			})
		})
	}
}

// A tenantWorld is a service whose customers may bring their own limits, as with the JSON API.
type tenantWorld struct {
	*sim.Cluster
	shapes   []string // the rule's limits, with %d for the count
	usual    *bucket.Rule
	own      map[string]*bucket.Rule
	pages    []*server
	serve    func(tenant string, requests int) bool
	verdicts map[string]int // counts their kinds, for the log
}

// The customer "excepted" has an exception for all limits.
var customers = []string{"ann", "bob", "excepted"}

func newTenantWorld(c *sim.Cluster) *tenantWorld {
	w := &tenantWorld{Cluster: c, own: map[string]*bucket.Rule{}, verdicts: map[string]int{}}
	short := []string{"%d/hour", "%d/hour burst 4", "%d/hour fixed", "%d/hour sliding", "%d/hour log"}
	w.shapes = []string{short[c.Random.IntN(len(short))], "quota = %d/month calendar"}[:1+c.Random.IntN(2)]
	penalty := []string{"", "; penalty 9/minute"}[c.Random.IntN(2)]
	w.usual = bucket.MustRule("tenant", w.drawLimits(w.shapes).String()+penalty)
	exception.Attach(w.usual, []exception.Exception{{Key: "excepted", Change: w.drawLimits(w.shapes)}})
	ownlimit.MarkAsFromFile(w.usual)
	for _, r := range c.Replicas {
		w.pages = append(w.pages, serverOn(c.T, r.Node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{w.usual} }}))
	}
	w.serve = serveBy(c.Replicas[0].Node, func(tenant string) *bucket.Rule {
		if own := w.own[tenant]; own != nil {
			return own
		}
		return w.usual
	})
	return w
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
	if err != nil {
		w.Fatal(err)
	}
	return change
}

func (w *tenantWorld) step() {
	s, key := w.pages[0], w.anyCustomer()
	act := func(path string, pairs ...string) {
		scope := [][]string{{"key", key}, {"key", key}, {"all", "keys"}}[w.Random.IntN(3)]
		s.ask("POST", path, form(append(append(pairs, scope...), "rule", "tenant", "until", "30s")...))
	}
	switch w.Random.IntN(12) {
	case 0, 1:
		isFirst := len(w.own) == 0
		own, err := w.usual.Apply(w.drawLimits(w.shapes))
		if err != nil || own.Text() == w.usual.Text() {
			return
		}
		if w.own[key] = own; isFirst { // until a request has brought an own limit, nobody can know of any
			w.serve(key, 1)
		}
	case 2:
		act("/limit", "limit", w.drawLimits(w.shapes[w.Random.IntN(len(w.shapes)):]).String())
	case 3:
		act([]string{"/block", "/mode", "/reset"}[w.Random.IntN(3)], "mode", []string{"shadow", "off"}[w.Random.IntN(2)])
	case 4:
		time.Sleep(w.Between(0, 20*time.Second))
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
	var rows []row
	for _, f := range lookups {
		var got struct{ Buckets []row }
		response := w.pages[w.Random.IntN(len(w.pages))].ask("POST", "/peek", f)
		if err := json.Unmarshal(response.Body.Bytes(), &got); err != nil || len(got.Buckets) != 1 {
			w.Fatalf("POST /peek %v = %s, want one bucket", f, response.Body)
		}
		r := got.Buckets[0]
		keepsOwnBurst := strings.Contains(w.shapes[0], "burst") // unless the exception names one
		canKnow := f.Has("limit") || len(w.own) == 0 || key == "excepted" && !keepsOwnBurst
		if isShadow := strings.Contains(r.Verdict, "shadow mode"); canKnow && r.Decision == nil && !isShadow || strings.Contains(r.Verdict, "Unknown") {
			w.Errorf("POST /peek %v has no verdict, but can know: %s", f, r.Verdict)
		}
		rows = append(rows, r)
	}
	isAllowed := w.serve(key, 1)
	for _, r := range rows {
		saysAllowed, saysDenied := strings.HasPrefix(r.Verdict, "Allowed"), strings.HasPrefix(r.Verdict, "Denied")
		w.verdicts[strings.TrimRight(strings.Fields(r.Verdict)[0], ":,")]++
		if saysAllowed && !isAllowed || saysDenied && isAllowed || r.Decision != nil && r.Decision.Allowed != isAllowed {
			w.Errorf("%s, with the own rule %v, is allowed: %t. But the page said: %s", key, w.own[key], isAllowed, r.Verdict)
		}
	}
}
