//go:build programs

package browser

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/httpmw"
)

// answer is a response as a script sees it. Headers that the script may not read are "".
type answer struct {
	Status int    `json:"status"`
	Type   string `json:"type"`
	Limit  string `json:"limit"`
	Policy string `json:"policy"`
	Retry  string `json:"retry"`
}

// A script from another origin reads the headers, and waits as long as they say. Preflights aren't
// charged.
func TestFetch(t *testing.T) {
	a := newAPI(t, httpmw.Responses{Expose: true})
	page := openPage(t)

	first := page.getWithRetry(a, "/items")
	if len(first) != 1 || first[0].Status != 200 || !left(first[0], 0) || first[0].Retry != "" {
		t.Errorf("first answers = %+v, want one 200 with 0 left and no Retry-After", first)
	}
	then := page.getWithRetry(a, "/rush")
	seen := a.visits()
	if len(seen) != 6 || len(then) != 2 {
		t.Fatalf("the API received %+v, and the script %+v", seen, then)
	}
	denied, allowed := then[0], then[1]
	if denied.Status != 429 || !left(denied, 0) || denied.Retry == "" || denied.Retry != seen[3].retry || denied.Type != "application/problem+json" {
		t.Errorf("denied: the script saw %+v, the API sent %+v", denied, seen[3])
	}
	if allowed.Status != 200 || !left(allowed, 0) || allowed.Retry != "" {
		t.Errorf("allowed: the script saw %+v", allowed)
	}
	if due := seen[3].due(t); seen[4].arrived.Before(due) {
		t.Errorf("the browser was %v too early: %+v", due.Sub(seen[4].arrived), seen)
	}
	for i, want := range []string{"OPTIONS /items", "GET /items", "OPTIONS /rush", "GET /rush", "OPTIONS /rush", "GET /rush"} {
		if preflight := i%2 == 0; seen[i].request != want || preflight && (seen[i].status != 204 || seen[i].limit != "") {
			t.Errorf("request %d: want %s: %+v", i, want, seen[i])
		}
	}
}

// Without Answers.Expose the API sends the headers, but the script can't read them.
func TestFetchUnexposed(t *testing.T) {
	a := newAPI(t, httpmw.Responses{})
	answers := openPage(t).getWithRetry(a, "/rush")
	if want := []answer{{Status: 429, Type: "application/problem+json"}}; !slices.Equal(answers, want) {
		t.Errorf("the script saw %+v, want %+v", answers, want)
	}
	if seen := a.visits(); len(seen) != 2 || seen[1].status != 429 || seen[1].limit == "" || seen[1].retry == "" {
		t.Errorf("the API received %+v, want two requests, the second answered with 429, RateLimit and Retry-After", seen)
	}
}

// left reports whether the headers of an answer are right for a number of remaining requests.
func left(a answer, remaining int) bool {
	return a.Policy == policy && strings.HasPrefix(a.Limit, fmt.Sprintf("%s;r=%d;t=", limitName, remaining))
}

// page is a tab of a browser.
type page struct {
	t   *testing.T
	ctx context.Context
}

func openPage(t *testing.T) page {
	t.Helper()
	p := newTab(t)
	files := httptest.NewServer(http.FileServer(http.Dir("testdata")))
	t.Cleanup(files.Close)
	if err := chromedp.Do(p.ctx, chromedp.Navigate(files.URL+"/page.html")); err != nil {
		t.Fatal(err)
	}
	return p
}

// newTab opens a browser with one tab, until the end of the test.
func newTab(t *testing.T) page {
	t.Helper()
	path := lookPath(t, "chromium", "chromium-browser", "google-chrome")
	opts := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath(path),
		chromedp.NoSandbox) // root has no sandbox, and the browser opens only pages of this test
	allocator, stop := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), opts...)
	ctx, _ := chromedp.NewContext(allocator)
	t.Cleanup(func() {
		defer stop()
		if err := chromedp.Cancel(ctx); err != nil {
			t.Errorf("closing the browser: %v", err)
		}
	})
	if err := chromedp.Do(ctx); err != nil { // without a timeout, because the end of this context closes the tab
		t.Fatalf("starting %s: %v", path, err)
	}
	return page{t, ctx}
}

// getWithRetry calls the function in testdata/page.html.
func (p page) getWithRetry(a *api, path string) []answer {
	p.t.Helper()
	answers, err := chromedp.Run(p.ctx, chromedp.Evaluate[[]answer](fmt.Sprintf("getWithRetry(%q, %q)", a.url, path), chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatal(err)
	}
	return answers
}
