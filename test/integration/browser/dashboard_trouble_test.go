//go:build programs

package browser

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// TestDashboardOnAPhone presses the buttons in an unlucky order, makes mistakes, and ends the demo
// while the page is open.
func TestDashboardOnAPhone(t *testing.T) {
	demo := program.Start(t, exec.Command(program.BuildDemo(t), "-listen", "127.0.0.1:0"))
	p := openDashboard(t, demo.Printed(`dashboard +(http://\S+)\s`), 320, 844, "light")
	p.waitForReplicas(3)

	p.doubleClick("#split", "End the split")
	p.waitForEvent("each side decides alone")
	p.send("100/minute fixed")
	p.waitFor(figure("allowed") + ` === 1000 && ` + figure("over") + ` === 500`)
	p.waitForText("#chartTitle", "Requests in the last minute")
	p.checkGuarantee("with a doubled window")
	p.checkPhone("phone-split")

	p.click(`[aria-label="Kill replica-3"]`)
	p.waitForText("#replicas .killed .state", "side B, killed")
	p.waitForText("#replicas .killed .share", "no other replica runs on its side")
	p.waitForText("#split", "End the split")
	p.click("#split")
	p.waitForEvent("all replicas share the limit again")
	p.click("#add")
	p.waitForEvent("replica-4 has joined")
	p.waitForText("#replicas .killed h3", "replica-3")
	p.waitForText("#replicas .killed .share", "the others decide for its keys")
	if log := p.text("#events"); strings.Count(log, "network split") != 1 || strings.Count(log, "split ended") != 1 {
		t.Errorf("want one split in the log:\n%s", log)
	}

	p.click(`[aria-label="Stop replica-4"]`)
	p.waitForEvent("replica-4 has handed its counts over")
	p.click(`[aria-label="Freeze replica-2"]`)
	p.waitForText("#replicas .frozen h3", "replica-2")
	p.waitForText("#zones button:last-child", "Kill zone-b")

	testRefusedSlack(t, p)
	testLostConnection(p)

	if err := demo.Stop(os.Interrupt); err != nil {
		t.Errorf("the demo: %v\n%s", err, &demo.Stderr)
	}
	p.waitForText("#title", "The demo isn't responding")
	p.waitFor(`document.querySelectorAll("#replicas .unknown").length === 4`)
	p.picture("phone-ended")
}

func testRefusedSlack(t *testing.T, p page) {
	p.send("1/second")
	p.waitFor(`document.getElementById("summary").textContent.includes(" 1/second")`)
	p.click("[name=slack]")
	p.waitFor(`/^Slack needs/.test(document.getElementById("error").innerText) && !document.querySelector("[name=slack]").checked`)
	covered := evaluate[[]string](p, `[...document.querySelectorAll("button:not(#closeError), input")].filter(e => {
		const a = e.getBoundingClientRect(), b = document.getElementById("error").getBoundingClientRect();
		return a.top < b.bottom && b.top < a.bottom;
	}).map(e => e.outerHTML)`)
	if len(covered) > 0 {
		t.Errorf("the error covers %q", covered)
	}
	p.picture("phone-error")
	p.click("#closeError")
	p.waitFor(`document.getElementById("error").hidden`)
}

// The error of a command that got no answer ends with the outage. Other errors stay.
func testLostConnection(p page) {
	reconnectAfter := func(duringOutage func()) {
		evaluate[bool](p, `window.realFetch = fetch; window.fetch = () => Promise.reject(new TypeError("offline")); true`)
		p.waitForText("#title", "The demo isn't responding")
		duringOutage()
		evaluate[bool](p, `window.fetch = realFetch; true`)
		p.waitFor(`!document.querySelector("#replicas .unknown")`)
	}
	reconnectAfter(func() {
		p.click("#again")
		p.waitFor(`/didn't answer/.test(document.querySelector("#error:not([hidden])")?.innerText)`)
	})
	if !evaluate[bool](p, `document.getElementById("error").hidden`) {
		p.t.Errorf("the connection is back, but the page says %q", p.text("#errorText"))
	}

	p.send("nonsense")
	p.waitFor(`/isn't a limit/.test(document.querySelector("#error:not([hidden])")?.innerText)`)
	reconnectAfter(func() {})
	if evaluate[bool](p, `document.getElementById("error").hidden`) {
		p.t.Error("an outage has hidden the error of the form")
	}
}

// A browser has six connections to a host for all its tabs, so no tab may keep one.
func TestDashboardInManyTabs(t *testing.T) {
	p := openDashboard(t, startDemo(t), 390, 844, "light")
	p.do(chromedp.Evaluate[chromedp.Void](`window.tabs = []; document.querySelector("h1").onclick = () => tabs.push(open(location.href)); undefined`))
	for i := range 6 {
		p.click("h1") // a browser opens a tab only for a click
		p.waitFor(fmt.Sprintf(`tabs[%d]?.document.querySelector("#replicas li")`, i))
	}
	p.click("#split")
	p.waitForEvent("network split")
}

func (p page) waitForText(selector, text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`document.querySelector(%q)?.textContent === %q`, selector, text))
}

// doubleClick clicks a button twice, so slowly that it has got another label by the second click.
func (p page) doubleClick(selector, label string) {
	p.t.Helper()
	p.click(selector)
	p.waitForText(selector, label)
	evaluate[bool](p, fmt.Sprintf(`document.querySelector(%q).dispatchEvent(new MouseEvent("click", {detail: 2}))`, selector))
}
