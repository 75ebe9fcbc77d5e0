//go:build programs

package browser

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/httpmw"
)

// A balancer sends each request to the admin page of the next replica.
type balancer struct {
	*testing.T
	pages  []http.Handler
	secret string // no URL may have it
	next   atomic.Int64
	isSlow atomic.Bool // the next response is late, so that the operator clicks again
}

func (b *balancer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.RequestURI+r.Referer()+r.Header.Get("Cookie"), b.secret) {
		b.Errorf("the key is in the URL or a header of %s", r.RequestURI)
	}
	isSlow := b.isSlow.Swap(false)
	b.pages[int(b.next.Add(1))%len(b.pages)].ServeHTTP(w, r) // a redirect stays in the buffer
	if isSlow {
		select {
		case <-r.Context().Done():
		case <-time.After(3 * time.Second):
		}
	}
}

// serveBalanced serves the pages of all nodes behind a balancer, and returns its URL.
func serveBalanced(b *balancer, nodes []*cluster.Node, rules ...*bucket.Rule) string {
	for _, node := range nodes {
		page, err := admin.New(node, admin.Options{
			Rules:     func() []*bucket.Rule { return rules },
			Authorize: func(*http.Request) bool { return true }, Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			b.Fatal(err)
		}
		b.pages = append(b.pages, page)
	}
	server := httptest.NewServer(http.StripPrefix("/shoal", b))
	b.Cleanup(server.Close)
	return server.URL + "/shoal/"
}

// An operator double-clicks, reloads, goes back, and cancels in a second tab.
func TestAdminActionTakesEffectOnce(t *testing.T) {
	const key = "sk_live_51Habc"
	nodes, rule := startReplicas(t, 3), bucket.MustRule("api", "5000/month calendar")
	if _, err := nodes[0].Take(t.Context(), rule, key, 5000); err != nil {
		t.Fatal(err)
	}
	b, p := &balancer{T: t, secret: key}, newTab(t)
	p.do(chromedp.Navigate(serveBalanced(b, nodes, rule)))
	p.fill("[name='field:key']", key)
	p.submit("#lookup button")
	give := func() {
		p.click(".give summary")
		p.fill(".give [name=tokens]", "1000")
		p.fill(".give [name=note]", "outage")
		p.submit(".give button")
	}

	give()
	p.submit("#question [name=confirmed]")
	p.pictures("admin-given")
	for range 3 {
		p.do(chromedp.Reload())
		p.shows("#result.good", "from 5,000 used to 4,000")
		p.shows(".bucket", "4,000 used")
	}
	p.back()
	p.shows("#result.plain", "already confirmed, and has taken effect once")
	p.pictures("admin-back")

	give()
	b.isSlow.Store(true)
	p.leaveBy("a double click", func() {
		evaluate[bool](p, `const confirm = document.querySelector("[name=confirmed]"); confirm.click(); setTimeout(() => confirm.click(), 200) > 0`)
	})
	t.Log("after the double click:", p.text("#result"))
	p.shows("#result:is(.plain, .good)", "effect")
	p.shows(".bucket", "3,000 used")

	p.submit("#all [value=shadow]")
	evaluate[bool](p, `sessionStorage.question = document.querySelector("#question").outerHTML, true`)
	p.submit("#question [name=confirmed]")
	p.back()
	p.shows("#result", "already confirmed, and has taken effect once")
	evaluate[bool](p, `document.querySelector("main").innerHTML = sessionStorage.question, true`) // as in a second tab
	p.submit("#question [name=canceled]")
	p.shows("#result", "already confirmed, and has taken effect once")
	p.shows(".bucket", "3,000 used")
	p.pictures("admin-canceled-late")
}

// The limits of the tenants come from a database, which the page can't read.
func TestAdminPageWithLimitsOfTenants(t *testing.T) {
	node, usual := startNode(t, cluster.Config{Name: "api-1", TopKeys: 10}), bucket.MustRule("api", "10/hour")
	rules := map[string]*bucket.Rule{"acme": bucket.MustRule("api", "50/hour"), "initech": usual}
	route := httpmw.New(node, httpmw.Header("X-Tenant")).
		RuleBy(func(r *http.Request) *bucket.Rule { return rules[r.Header.Get("X-Tenant")] }).Wrap(http.NotFoundHandler())
	for i := range 24 {
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("X-Tenant", []string{"initech", "acme"}[min(i/4, 1)])
		route.ServeHTTP(httptest.NewRecorder(), r)
	}
	p := newTab(t)
	p.do(chromedp.Navigate(serveAdmin(t, node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{usual} }})))
	p.submit("#top .used li button")
	p.shows(".bucket .verdict.warn", "20 used. That leaves 0 if the customer has the usual 10 per hour.")
	p.click(".own summary")
	p.fill(".own [name^=count]", "60")
	p.pictures("admin-own-limits")
	p.submit(".own button")
	p.shows(".bucket .verdict.plain", "Only a check of the limit that you entered. 20 of 60 used, 40 left")
	p.click(".give summary")
	p.fill(".give [name=tokens]", "5")
	p.fill(".give [name=note]", "outage")
	p.submit(".give button")
	p.shows("#question", "Per hour: from 20 used to 15")
	p.submit("#question [name=confirmed]")
	p.shows(".bucket", "15 used, 45 left")
	p.pictures("admin-own-limit-refunded")

	p.click("#rules summary")
	p.fill("#rules [name^=count]", "12")
	p.fill("#rules [name=until]", time.Now().UTC().AddDate(0, 0, 1).Format(time.DateOnly))
	p.submit("#rules [action=limit] button")
	p.shows("#question .warn", "it lowers everybody who has more than 12 per hour")
	p.pictures("admin-lowers")
}

// Among 209 rules, support frees the slots of a killed worker, and cancels the kill switch.
func TestAdminPageWithSlotsAndManyRules(t *testing.T) {
	node, rules := startNode(t, cluster.Config{Name: "api-1", TopKeys: 10}), []*bucket.Rule{bucket.MustRule("exports", "2 concurrent")}
	for i := range 208 {
		rules = append(rules, bucket.MustRule(fmt.Sprint("api-", i), "10/hour"))
	}
	for range 3 {
		if _, _, err := node.AcquireLease(t.Context(), rules[0], "acme", time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	p := newTab(t)
	p.do(chromedp.Navigate(serveAdmin(t, node, admin.Options{Rules: func() []*bucket.Rule { return rules }})))
	p.submit("#top .denied li button")
	p.shows(".bucket .verdict.bad", "Denied. 2 of 2 slots used")
	p.click(".reset summary")
	p.pictures("admin-slots")
	p.fill(".reset [name=note]", "worker was killed")
	p.submit(".reset button")
	p.pictures("admin-slots-question")
	p.submit("#question [name=confirmed]")
	p.shows("#result.good", "from 2 used to 0")
	p.pictures("admin-slots-freed")

	p.submit("#all [value=off]")
	if !evaluate[bool](p, `document.querySelector("[name=confirmed]").getBoundingClientRect().bottom <= innerHeight`) {
		t.Error("the button Confirm is below the window")
	}
	p.picture("admin-kill-switch-question")
	p.submit("#question [name=canceled]")
	p.back()
	p.shows("#result", "Canceled.")
	p.shows("#all", "not in use")
}
