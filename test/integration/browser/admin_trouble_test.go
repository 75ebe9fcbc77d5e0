//go:build programs

package browser

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/simnet"
)

// startOn starts the n-th replica of a cluster on a network in memory.
func startOn(t *testing.T, network *simnet.Net, n int) (*simnet.Host, *cluster.Node) {
	host := network.Host(fmt.Sprint("10.0.0.", n))
	return host, startNode(t, cluster.Config{
		Name: fmt.Sprint("api-", n), Cluster: "shop", Zone: fmt.Sprint("rack-", n%2+1), Insecure: true,
		Bind: host.Addr() + ":7946", Seeds: []string{"10.0.0.1"}, Network: host, Log: slog.New(slog.DiscardHandler),
	})
}

// awaitHealth loads the page until its first section has all texts.
func (p page) awaitHealth(url string, texts ...string) {
	p.t.Helper()
	program.Await(p.t, func() error {
		p.do(chromedp.Navigate(url))
		got := p.text("#health")
		for _, text := range texts {
			if !strings.Contains(got, text) {
				time.Sleep(time.Second)
				return fmt.Errorf("the page says %q, want %q", got, text)
			}
		}
		return nil
	})
}

func TestAdminPageDuringAndAfterACrash(t *testing.T) {
	network := simnet.New(simnet.Options{})
	_, node := startOn(t, network, 1)
	startOn(t, network, 2)
	victim, doomed := startOn(t, network, 3)
	url, p := serveAdmin(t, node, admin.Options{}), newTab(t)
	p.awaitHealth(url, "Healthy", "3 members")

	program.AwaitTrue(t, "copies of all partitions", func() bool { return doomed.Ready() && doomed.Metrics().WithoutStandby == 0 })
	victim.Crash()
	for i := range 100 {
		_, _ = node.Take(t.Context(), bucket.MustRule("api", "10/minute"), fmt.Sprint(i), 1)
	}
	p.awaitHealth(url, "Degraded", "No contact with 10.0.0.3")
	p.pictures("admin-crash")

	startOn(t, network, 4)
	p.awaitHealth(url, "Healthy", "3 members")
	p.shows("#past", "1 member crashed")
	p.pictures("admin-after-crash")
}

// The page of a replica that is cut off says so, and confirms a change only for the replicas that
// have it.
func TestAdminPageOfAReplicaThatIsCutOff(t *testing.T) {
	network := simnet.New(simnet.Options{})
	hosts, nodes := make([]*simnet.Host, 5), make([]*cluster.Node, 5)
	for i := range nodes {
		hosts[i], nodes[i] = startOn(t, network, i+1)
	}
	rule := bucket.MustRule("api", "10/minute")
	url := serveAdmin(t, nodes[0], admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }})
	p := newTab(t)
	setMode := func(mode string) {
		p.click("#rules summary")
		p.submit("#rules [data-rule=api] [value=" + mode + "]")
		p.submit("#question button")
	}

	p.awaitHealth(url, "Healthy", "5 members", "2 zones")
	setMode("shadow")
	p.shows("#result", "It took effect on 5 replicas.")
	p.pictures("admin-whole")

	network.Partition(hosts[:1], hosts[1:])
	p.awaitHealth(url, "Degraded", "4 members crashed or cut off")
	setMode("off")
	p.shows("#result.warn", "It took effect on 1 replica. Not reached: 4 lost members.")
	if mode := nodes[1].InForce(rule, "").Mode(); mode != bucket.Shadow {
		t.Errorf("the other side has the mode %v", mode)
	}
	p.pictures("admin-cut-off")
}

// Wrong passwords from the operator's own address don't lock the operator out.
func TestAdminPageWorksDuringGuesses(t *testing.T) {
	node := startNode(t, cluster.Config{Name: "api-1"})
	httpmw.New(node, httpmw.ClientIP()).Rule("api", "10/minute")
	password := rand.Text() + rand.Text()
	url := serveAdmin(t, node, admin.Options{Password: credential.New(password)})
	p := newTab(t)
	p.do(chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error { // the page lets no script send requests
		_, err := cdp.Call(ctx, tab, cdppage.SetBypassCSP, cdppage.SetBypassCSPParams{Enabled: true})
		return err
	}))
	p.do(chromedp.Navigate(strings.Replace(url, "//", "//ann:"+password+"@", 1)))

	const guesses = 200
	guess := func() {
		t.Helper()
		// Without credentials, the browser asks nobody for a password.
		statuses := evaluate[[]int](p, fmt.Sprintf(`Promise.all(Array.from({length: %d}, (_, i) =>
			fetch(%q + "rules?" + i, {credentials: "omit", headers: {Authorization: "Basic " + btoa("ann:guess" + i)}}).then(r => r.status)))`, guesses, url))
		counts := map[int]int{}
		for _, status := range statuses {
			counts[status]++
		}
		if counts[http.StatusUnauthorized] != guesses {
			t.Errorf("status counts = %v, want %d times 401", counts, guesses)
		}
	}
	guess()
	p.submit("#all [value=off]")
	p.pictures("admin-question")
	p.submit("#question button")
	p.shows("#all .tag", "off")
	p.pictures("admin-kill-switch")
	guess()
	p.submit("#switch button")
	p.submit("#question button")
	p.shows("#all", "not in use")
}

// The owner of a customer's key crashes, and support looks the customer up at once.
func TestAdminLookupBesideADeadOwner(t *testing.T) {
	network, rule := simnet.New(simnet.Options{}), bucket.MustRule("api", "1000/month calendar")
	_, node := startOn(t, network, 1)
	victim, doomed := startOn(t, network, 2)
	url, p := serveAdmin(t, node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }}), newTab(t)
	p.awaitHealth(url, "Healthy", "2 members")
	program.AwaitTrue(t, "copies of all partitions", func() bool { return doomed.Ready() && doomed.Metrics().WithoutStandby == 0 })
	key := "acme"
	for i := 0; node.Locate(rule, key).Owner != "api-2"; i++ {
		key = fmt.Sprint("acme-", i)
	}
	if _, err := node.Take(t.Context(), rule, key, 990); err != nil {
		t.Fatal(err)
	}
	victim.Crash()
	p.lookUp(key)
	p.shows("#health", "Degraded")
	p.shows("#subject", key) // the rest depends on whether the standby has the copy, or has taken over
	p.wantOnFirstScreen("#summary")
	p.pictures("admin-dead-owner")
}

// Invented keys have filled the memory, so a new customer shares a bucket.
func TestAdminLookupWithFullMemory(t *testing.T) {
	node := startNode(t, cluster.Config{Name: "api-1", MaxMemory: 1 << 20, Log: slog.New(slog.DiscardHandler)})
	rule := bucket.MustRule("api", "1000/day")
	for i := range 40_000 {
		_, _ = node.Take(t.Context(), rule, fmt.Sprint("invented-", i), 1)
	}
	p := newTab(t)
	p.do(chromedp.Navigate(serveAdmin(t, node, admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }})))
	p.lookUp("acme")
	p.shows("#summary", "The memory is full, so the customer shares a bucket with others under api.")
	p.wantOnFirstScreen("#facts")
	p.pictures("admin-full-memory")
}
