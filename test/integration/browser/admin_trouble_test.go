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

// The page of a replica that is cut off says so, and confirms a change only for the replicas that have it.
func TestAdminPageOfAReplicaThatIsCutOff(t *testing.T) {
	network := simnet.New(simnet.Options{})
	var hosts []*simnet.Host
	var nodes []*cluster.Node
	for i := range 5 {
		host := network.Host(fmt.Sprint("10.0.0.", i+1))
		hosts = append(hosts, host)
		nodes = append(nodes, startNode(t, cluster.Config{
			Name: fmt.Sprint("api-", i+1), Cluster: "shop", Zone: fmt.Sprint("rack-", i%2+1), Insecure: true,
			Bind: host.Addr() + ":7946", Seeds: []string{"10.0.0.1"}, Network: host, Log: slog.New(slog.DiscardHandler),
		}))
	}
	rule := bucket.MustRule("api", "10/minute")
	url := serveAdmin(t, nodes[0], admin.Options{Rules: func() []*bucket.Rule { return []*bucket.Rule{rule} }})
	p := newTab(t)
	setMode := func(mode string) {
		p.click("#rules summary")
		p.submit("#rules [data-rule=api] [value=" + mode + "]")
		p.submit("#question button")
	}
	awaitPage := func(texts ...string) {
		program.Await(t, func() error {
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

	awaitPage("The cluster is healthy", "5 members", "2 zones")
	setMode("shadow")
	p.shows("#result", "It took effect on 5 replicas.")
	p.pictures("admin-whole")

	network.Partition(hosts[:1], hosts[1:])
	awaitPage("The cluster is unhealthy", "4 lost members")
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
			t.Errorf("statuses: %v", counts)
		}
	}
	guess()
	p.submit("#all [value=off]")
	p.pictures("admin-question")
	p.submit("#question button")
	p.shows("#all .tag", "off")
	guess()
	p.submit("#switch button")
	p.submit("#question button")
	p.shows("#all", "have their own modes")
}
