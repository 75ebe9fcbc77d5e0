//go:build programs

package browser

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/httpmw"
)

// submit clicks a button, and waits for the next page.
func (p page) submit(selector string) {
	p.t.Helper()
	p.leaveBy(selector, func() { p.click(selector) })
}

// leaveBy calls press, and waits for the next page.
func (p page) leaveBy(selector string, press func()) {
	p.t.Helper()
	evaluate[bool](p, "window.isOld = true")
	press()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) { // the query fails while the page is replaced
		if isNew, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`!window.isOld && document.readyState == "complete"`)); err == nil && isNew {
			return
		}
	}
	p.t.Fatalf("%s leads to no page", selector)
}

func (p page) fill(selector, value string) {
	p.t.Helper()
	evaluate[string](p, fmt.Sprintf("document.querySelector(%q).value = %q", selector, value))
}

func (p page) shows(selector, want string) {
	p.t.Helper()
	if got := p.text(selector); !strings.Contains(got, want) {
		p.t.Errorf("%s: got %q, want %q", selector, got, want)
	}
}

// serveAdmin serves the page of a node, and returns its URL. By default everybody is an operator.
func serveAdmin(t *testing.T, node *cluster.Node, o admin.Options) string {
	t.Helper()
	if o.Password.IsZero() {
		o.Authorize = func(*http.Request) bool { return true }
		o.Operator = func(*http.Request) string { return "operator" }
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	h, err := admin.New(node, o)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.StripPrefix("/shoal", h))
	t.Cleanup(server.Close)
	return server.URL + "/shoal/"
}

func startNode(t *testing.T, c cluster.Config) *cluster.Node {
	t.Helper()
	node, err := cluster.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	return node
}

// pictures saves screenshots in light, in dark and on a phone, and checks that the page fits each. The
// phone has 360 pixels, and enlarges the page by a quarter.
func (p page) pictures(name string) {
	p.t.Helper()
	for _, look := range []struct {
		name, scheme string
		width        int64
	}{{"phone", "light", 280}, {"dark", "dark", 1100}, {"light", "light", 1100}} {
		p.do(chromedp.EmulateViewport(look.width, 800), chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
			_, err := cdp.Call(ctx, tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: look.scheme}},
			})
			return err
		}))
		if evaluate[bool](p, "document.documentElement.scrollWidth > innerWidth") {
			p.t.Errorf("%s, %s: the page is too wide", name, look.name)
		}
		p.picture(name + "-" + look.name)
	}
}

// The operator types the customer's API key or address, and the page tells the truth, for each kind
// of key function.
func TestAdminPage(t *testing.T) {
	node := startNode(t, cluster.Config{Name: "api-1", TopKeys: 3})
	const limit = "1/hour; 100/day"
	url := serveAdmin(t, node, admin.Options{Find: func(_ context.Context, customer string) ([]admin.Bucket, error) {
		if customer != "ann@example.org" {
			return nil, errors.New("no such account")
		}
		return []admin.Bucket{{Rule: bucket.MustRule("hook", limit), Key: "tenant-7"}}, nil
	}})
	p := newTab(t)

	apiKey, address := httpmw.Header("X-API-Key"), httpmw.ClientIP()
	const ip = "2001:db8::7"
	var get func() int
	for _, x := range []struct {
		rule  string
		key   httpmw.Key
		typed map[string]string
	}{
		{"address", address, map[string]string{"address": ip}},
		{"header", apiKey, map[string]string{"header X-Api-Key": " sk_123 "}},
		{"cookie", httpmw.Cookie("session"), map[string]string{"cookie session": "s3"}},
		{"bearer", httpmw.Bearer(), map[string]string{"bearer token": "eyJh.ann.QR"}},
		{"all", httpmw.All(httpmw.IgnoreCase(apiKey), address), map[string]string{"header X-Api-Key": "SK_123", "address": ip}},
		{"first", httpmw.FirstOf(httpmw.Header("X-User"), address), map[string]string{"address": ip}},
		{"hook", httpmw.KeyFunc(func(*http.Request) (string, error) { return "tenant-7", nil }), map[string]string{"customer": "ann@example.org"}},
		{"hashed", httpmw.Hashed(apiKey), map[string]string{"header X-Api-Key": "sk_123"}},
	} {
		route := httpmw.New(node, x.key).Rule(x.rule, limit).Wrap(http.NotFoundHandler())
		get = func() int {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
			r.RemoteAddr = "[" + ip + "]:4711"
			r.Header = http.Header{"X-Api-Key": {"sk_123"}, "Cookie": {"session=s3"}, "Authorization": {"Bearer eyJh.ann.QR"}}
			route.ServeHTTP(w, r)
			return w.Code
		}
		card := fmt.Sprintf(".bucket[data-rule=%s] ", x.rule)
		p.do(chromedp.Navigate(url))
		for field, value := range x.typed {
			p.fill(fmt.Sprintf("#lookup [name='field:%s']", field), value)
		}
		get()
		p.submit("#lookup button")
		p.shows(card+".verdict", "Denied. 1 of 1 used, 0 left, at 1 per hour.")
		p.click(card + ".reset summary")
		p.fill(card+".reset [name=note]", "see ticket")
		p.submit(card + ".reset button")
		p.submit("#question button")
		p.shows(card+".verdict", "No usage")

		p.click(card + ".block summary")
		p.fill(card+".block [name=note]", "scraper, see ticket")
		p.submit(card + ".block button")
		p.submit("#question button")
		p.shows(card+".verdict", "The key is blocked")
		p.shows("#overrides", x.rule+": one key is blocked")
		blocked := get()
		p.submit("#overrides button")
		p.submit("#question button")
		if after := get(); blocked != 429 || after != 404 {
			t.Errorf("%s: got %d during the block, and %d after the reset and the block", x.rule, blocked, after)
		}
	}

	p.fill("#lookup [name='field:header X-Api-Key']", "sk_123")
	p.submit("#lookup button")
	p.click(".bucket[data-rule=header] .block summary")
	p.pictures("admin")

	p.shows("#all", "not in use")
	p.submit("#all [value=off]")
	if get() != 429 {
		t.Error("one click has switched all rules off")
	}
	p.submit("#question button")
	p.shows("#result", "It took effect on 1 replica.")
	p.shows("#all .tag", "off")
	if get() != 404 {
		t.Error("the rules are not off")
	}
}
