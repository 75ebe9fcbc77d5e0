//go:build programs

package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// waitTimeout is much longer than anything in these tests takes, also on a busy machine.
const waitTimeout = time.Minute

// startDemo builds and starts the demo, and returns the URL of the dashboard. At the end of the
// test the demo must end without an error.
func startDemo(t *testing.T) string {
	t.Helper()
	demo := program.Start(t, exec.Command(program.BuildDemo(t), "-listen", "127.0.0.1:0"))
	t.Cleanup(func() {
		if err := demo.Stop(os.Interrupt); err != nil || demo.Stderr.String() != "" {
			t.Errorf("the demo: %v\n%s", err, &demo.Stderr)
		}
	})
	return demo.Printed(`dashboard +(http://\S+)\s`)
}

// openDashboard opens the dashboard in a window of a certain size. scheme is "light" or "dark".
func openDashboard(t *testing.T, url string, width, height int64, scheme string) page {
	t.Helper()
	p := newTab(t)
	setScheme := chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		_, err := cdp.Call(ctx, tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
		})
		return err
	})
	p.do(chromedp.EmulateViewport(width, height), setScheme, chromedp.Navigate(url))
	p.waitFor(`document.querySelectorAll("#replicas > li").length > 0`)
	return p
}

func (p page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatal(err)
	}
}

// waitFor waits until a JavaScript expression is true.
func (p page) waitFor(expression string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	if _, err := chromedp.Run(ctx, chromedp.Poll[bool]("!!("+expression+")", chromedp.WithPollingInterval(50*time.Millisecond), chromedp.WithPollingTimeout(waitTimeout))); err != nil {
		p.t.Fatalf("after %v this is still not true: %s: %v\n%s", waitTimeout, expression, err, p.text("body"))
	}
}

// evaluate returns the value of a JavaScript expression.
func evaluate[T any](p page, expression string) T {
	p.t.Helper()
	v, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("evaluating %s: %v", expression, err)
	}
	return v
}

func (p page) text(selector string) string {
	p.t.Helper()
	return evaluate[string](p, fmt.Sprintf("document.querySelector(%q).innerText", selector))
}

// click clicks the element of a selector.
func (p page) click(selector string) {
	p.t.Helper()
	p.do(chromedp.Click(selector))
}

// waitForEvent waits for an event whose text matches a regular expression.
func (p page) waitForEvent(pattern string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`[...document.querySelectorAll("#events li")].some(li => /%s/.test(li.textContent))`, pattern))
}

// picture saves a screenshot of the page in the directory SHOAL_PICTURES, or in a temporary
// directory.
func (p page) picture(name string) {
	p.t.Helper()
	p.click("body h1") // moves the mouse away from the buttons
	png, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		p.t.Fatal(err)
	}
	dir := os.Getenv("SHOAL_PICTURES")
	if dir == "" {
		dir = p.t.TempDir()
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644); err != nil {
		p.t.Error(err)
	}
}
