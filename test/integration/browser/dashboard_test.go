//go:build programs

package browser

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// TestDashboard uses the page like a new user: watches the load that starts by itself, kills,
// starts and stops replicas, splits the network, and sends another load.
func TestDashboard(t *testing.T) {
	url := startDemo(t)
	p := openDashboard(t, url, 1280, 900, "light")
	errors := p.collectErrors()
	p.waitForReplicas(3)
	p.checkFirstScreen()
	p.waitFor(chartNumber("allowed") + ` > 200`)
	before := evaluate[string](p, `document.getElementById("chart").toDataURL()`)
	p.waitFor(`document.getElementById("chart").toDataURL() !== ` + fmt.Sprintf("%q", before))
	p.waitFor(figure("allowed") + ` > 1000`)
	p.waitFor(chartNumber("denied") + ` > 0`)
	p.checkGuarantee("without a change")

	p.click(`[aria-label="Kill replica-3"]`)
	p.waitForEvent("the others have taken over from replica-3")
	p.waitForReplicas(2)
	p.waitFor(`/^A killed replica/.test(document.getElementById("reason").textContent)`)
	p.checkGuarantee("after a crash")
	p.fillChart(18)
	p.click(`[aria-label="Start again replica-3"]`)
	p.waitForEvent("replica-3 has joined, after")
	p.waitForReplicas(3)
	p.fillChart(28)
	p.picture("light")
	openDashboard(t, url, 1280, 900, "dark").picture("dark")

	p.click("#add")
	p.waitForEvent("replica-4 has joined, after")
	p.waitForReplicas(4)
	p.click(`[aria-label="Stop replica-2"]`)
	p.waitForEvent("replica-2 has handed its counts over and left")
	p.waitForReplicas(3)
	p.checkGuarantee("after a start and a stop")

	p.click(`[aria-label="Freeze replica-3"]`)
	p.waitFor(`document.querySelector("#replicas .frozen h3")?.textContent === "replica-3"`)
	p.picture("frozen")
	p.waitForEvent("replica-3 runs again")
	p.waitForReplicas(3)
	p.checkGuarantee("after a freeze")

	p.click("#split")
	p.waitForEvent("replica-1, replica-3 | replica-4: each side decides alone")
	p.waitFor(`/side A/.test(document.getElementById("replicas").textContent) && /side B/.test(document.getElementById("replicas").textContent)`)
	p.waitFor(chartNumber("allowed") + ` > 300`) // each side allows the whole limit
	p.waitFor(`/each side counts alone/.test(document.getElementById("title").textContent)`)
	p.checkGuarantee("during a split")
	p.picture("split")
	p.click("#split")
	p.waitForEvent("all replicas share the limit again")
	p.waitFor(`/(the cluster has counted|no sum to show).* \(\d\ss ago\)$/.test(document.getElementById("splitNews").textContent)`)
	p.checkGuarantee("after a split")
	p.click("#again")
	p.waitFor(figure("allowed") + ` < 2000`)
	p.waitForSeconds(3)
	p.checkGuarantee("after counting again")

	p.send("nonsense")
	p.waitFor(`/"nonsense" isn't a limit/.test(document.getElementById("error").innerText)`)
	if !evaluate[bool](p, `document.activeElement.name === "limit" && document.activeElement.getAttribute("aria-invalid") === "true"`) {
		t.Error("an invalid limit isn't marked")
	}
	p.click("#examples button") // 10/minute
	p.waitFor(`document.getElementById("chartTitle").textContent === "Requests in the last minute"`)
	p.waitFor(chartNumber("allowed") + ` === 55`) // 10 for each of 5 users, and one more after 6 s
	p.waitFor(`/^Each user starts with 10 saved tokens/.test(document.querySelector("#saved:not([hidden])")?.textContent)`)
	p.checkGuarantee("with a slow limit")
	p.picture("slow")
	for _, tt := range []struct{ limit, label, note string }{
		{"10/hour", "50/hour + saved tokens", "They pass on top"},
		{"20 per 5 minutes fixed", "100 per 5 minutes", ""},
		{"30/15s fixed", "600/minute", ""},
		{"10/minute leaky", "50/minute + queues", "a queue for 10 requests"},
	} {
		p.send(tt.limit)
		p.waitFor(fmt.Sprintf(`document.getElementById("chart").ariaLabel.endsWith("The limit is %s.")`, tt.label))
		p.shows("#saved", tt.note)
	}
	openDashboard(t, url, 360, 740, "light").checkPhone("phone")
	for _, text := range errors() {
		t.Error("an error on the page: " + text)
	}
}

// Five users under 50/second fixed get their 250 requests early in each second. The page must show
// that rate from the start, and say so if the demo sends fewer requests than the form asks for.
// Requests that wait for an answer, as after a fault, are no such shortfall.
func TestDashboardShowsTrueRates(t *testing.T) {
	p := openDashboard(t, startDemo(t), 1280, 900, "light")
	got := evaluate[[]string](p, `(async () => {
		const {Series} = await import("./series.js"), {show} = await import("./load.js"), series = new Series();
		for (let t = 200; t <= 5000; t += 200) {
			const allowed = 250 * Math.floor(t / 1000) + Math.min(250, .6 * (t % 1000));
			series.add({t, began: 0, sent: .6 * t, allowed: {1: allowed}, denied: .1 * t, most: t / 4});
		}
		const summary = rate => {
			show({load: {users: 5, rate, over: 0, allowed: 0, median: 0, savedTokens: 0}, replicas: [], unity: "settled"}, series);
			return document.getElementById("summary").textContent.split(".")[0];
		};
		return [[...new Set(series.points.map(p => Math.round(p.rate.allowed[1])))].join(), summary(600), summary(1000)];
	})()`)
	want := []string{"250", "5 users send 600 requests per second", "5 users send 600 requests per second, because the demo can't keep up with 1,000"}
	if !slices.Equal(got, want) {
		t.Errorf("the rates and the summaries are %q, want %q", got, want)
	}
}

// TestTutorials presses each button of the page with the tutorials.
func TestTutorials(t *testing.T) {
	demo := program.Start(t, exec.Command(program.BuildDemo(t), "-listen", "127.0.0.1:0"))
	p := openDashboard(t, demo.Printed(`dashboard +(http://\S+)\s`), 1280, 900, "light")
	p.do(chromedp.Navigate(evaluate[string](p, `document.querySelector("nav a[href^=tutorials]").href`)))
	p.waitFor(`document.querySelectorAll(".requests button").length > 8`)
	const press = `document.querySelectorAll(".requests button").forEach(b => b.click())`
	const answers = `[...document.querySelectorAll(".answer")].map(a => a.textContent)`
	p.waitFor(press + `, true`)
	p.waitFor(answers + `.every(a => /^(200|429) from replica-\d: ./.test(a))`)
	got := strings.Join(evaluate[[]string](p, answers), "\n")
	for _, want := range []string{`: [ "Africa"`, `: {"message":"This is another"}`, ": 3 of 4 left", ": yours", "fine (X-RateLimit-Remaining: 3)", "429 from replica-"} {
		if !strings.Contains(got, want) {
			t.Errorf("no answer has %q:\n%s", want, got)
		}
	}
	p.picture("tutorials")
	p.do(chromedp.EmulateViewport(360, 740))
	p.checkPhone("tutorials-phone")

	if err := demo.Stop(os.Interrupt); err != nil {
		t.Errorf("the demo: %v\n%s", err, &demo.Stderr)
	}
	p.waitFor(press + `, true`)
	p.waitFor(`[...document.querySelectorAll(".answer")].every(a => a.matches(".failed") && /didn't answer/.test(a.textContent))`)
}

// figure returns a JavaScript expression for a number on the page.
func figure(id string) string {
	return fmt.Sprintf(`Number(document.getElementById(%q).textContent.replaceAll(",", ""))`, id)
}

// chartNumber returns a JavaScript expression for the number before a word in the text of the
// chart.
func chartNumber(word string) string {
	return fmt.Sprintf(`Number(document.getElementById("chart").getAttribute("aria-label").match(/([\d,]+)\S* %s/)?.[1].replaceAll(",", ""))`, word)
}

// checkFirstScreen checks that a user sees the chart and the buttons without scrolling.
func (p page) checkFirstScreen() {
	p.t.Helper()
	hidden := evaluate[[]string](p, `["#verdict", "#again", "#chart", "#add", "#split", "#replicas .stop", "#replicas .kill"].filter(s => document.querySelector(s).getBoundingClientRect().bottom > innerHeight)`)
	if len(hidden) > 0 {
		p.t.Errorf("below the first screen: %q", hidden)
	}
}

// checkPhone checks that a narrow page fits its screen, and can be read.
func (p page) checkPhone(picture string) {
	p.t.Helper()
	faults := evaluate[[]string](p, `(() => {
		const all = selector => [...document.querySelectorAll(selector)], faults = [];
		if (document.documentElement.scrollWidth > innerWidth) faults.push("the page is too wide");
		if (new Set(all("nav a").map(a => a.offsetTop)).size > 1) faults.push("the links wrap");
		if (all("#events").some(log => log.children[5]?.offsetTop > log.offsetTop + log.clientHeight)) faults.push("the log is too short");
		for (const text of all("main *").flatMap(e => [...e.childNodes]).filter(node => node instanceof Text)) {
			const unbreakable = text.parentElement.matches("code") ? /\w+/g : /\d\s(%|(ms|s|min)\b)/g;
			for (const word of text.textContent.matchAll(unbreakable)) {
				const range = new Range();
				range.setStart(text, word.index);
				range.setEnd(text, word.index + word[0].length);
				if (new Set([...range.getClientRects()].filter(r => r.width).map(r => r.top)).size > 1) faults.push("a break in " + word[0]);
			}
		}
		return faults;
	})()`)
	if len(faults) > 0 {
		p.t.Errorf("%s: %q", picture, faults)
	}
	p.picture(picture)
}

// send fills in the form with the keyboard, and sends the load.
func (p page) send(limit string) {
	p.t.Helper()
	for _, field := range [][2]string{{"users", "5"}, {"rate", "300"}, {"limit", limit}} {
		evaluate[bool](p, fmt.Sprintf(`document.querySelector("#load [name=%s]").select(), true`, field[0]))
		p.do(chromedp.KeyEvent(field[1]))
	}
	p.do(chromedp.KeyEvent(kb.Enter))
}

// waitForReplicas waits until a number of replicas are ready, and together own all keys.
func (p page) waitForReplicas(n int) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`(() => {
		const shares = [...document.querySelectorAll("#replicas .ready .share")].map(e => parseInt(e.textContent.match(/\d+/)[0]));
		return shares.length === %d && shares.every(s => s > 0) && Math.abs(shares.reduce((a, b) => a + b, 0) - 100) < 3;
	})()`, n))
}

// waitForSeconds waits until the chart shows a time.
func (p page) waitForSeconds(seconds int) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`%s > 250 * %d`, figure("allowed"), seconds))
}

// fillChart is waitForSeconds, but only if the pictures are kept. No check needs a long chart.
func (p page) fillChart(seconds int) {
	p.t.Helper()
	if os.Getenv("SHOAL_PICTURES") != "" {
		p.waitForSeconds(seconds)
	}
}

// checkGuarantee compares the number of requests over the limit with the number that the guarantees
// allow. The second number is 0 without a crash, a split or a very busy machine.
func (p page) checkGuarantee(when string) {
	p.t.Helper()
	texts := evaluate[[]string](p, `["over", "reason"].map(id => document.getElementById(id).textContent)`)
	p.t.Logf("%s: %s over the limit. %s", when, texts[0], texts[1])
	if evaluate[bool](p, `document.getElementById("verdict").classList.contains("broken")`) {
		p.t.Errorf("%s: the page shows a broken guarantee, with %s over the limit. %s", when, texts[0], texts[1])
	}
}

// collectErrors returns a function with all errors on the page: exceptions, and requests that
// failed. The invalid load of this test is left out.
func (p page) collectErrors() func() []string {
	p.t.Helper()
	var mu sync.Mutex
	var errors []string
	err := chromedp.Listen(p.ctx, func(event any) {
		mu.Lock()
		defer mu.Unlock()
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			errors = append(errors, e.ExceptionDetails.Text)
		case *log.EventEntryAdded:
			if !strings.Contains(e.Entry.URL, "/api/load") {
				errors = append(errors, e.Entry.Text+" "+e.Entry.URL)
			}
		}
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return errors
	}
}
