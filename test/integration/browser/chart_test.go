//go:build programs

package browser

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

// chartLayout turns the dashboard's chart into a picture that stands alone. The page's title becomes
// its headline, and the verdict a footnote.
const chartLayout = `(() => {
	const card = document.querySelector(".live"), title = document.getElementById("title"), verdict = document.querySelector("#verdict .result");
	title.style.cssText = "margin: 16px 18px 0; font-size: 26px";
	card.prepend(title);
	verdict.className = "note";
	verdict.style.cssText = "margin: 0 18px 12px";
	card.append(verdict);
	document.getElementById("verdict").style.display = "none";
	document.getElementById("over").style.cssText = "font: inherit; color: inherit";
	for (const id of ["median", "noWait"]) document.getElementById(id).parentElement.style.display = "none";
	document.getElementById("chart").style.height = "260px";
	return true;
})()`

// largestText is the ID of the element with the largest text in the picture.
const largestText = `[...document.querySelectorAll(".live *")].filter(e => e.checkVisibility() && e.textContent)
	.map(e => [parseFloat(getComputedStyle(e).fontSize), e.id]).sort((a, b) => b[0] - a[0])[0][1]`

// TestChartOfTheREADME takes the pictures in which a replica is killed and starts again. To replace
// them, run this in test/integration, on an idle machine:
//
//	SHOAL_PICTURES=$PWD/../../docs go test -tags programs ./browser -run ChartOfTheREADME
func TestChartOfTheREADME(t *testing.T) {
	url := startDemo(t)
	p := openDashboard(t, url, 1000, 900, "light")
	p.waitForReplicas(3)
	p.fillChart(8)
	p.click(`[aria-label="Kill replica-3"]`)
	p.waitForReplicas(2)
	p.fillChart(20)
	p.click(`[aria-label="Start again replica-3"]`)
	p.waitForReplicas(3)
	p.fillChart(32)

	dir := cmp.Or(os.Getenv("SHOAL_PICTURES"), t.TempDir())
	evaluate[bool](p, chartLayout)
	for _, scheme := range []string{"light", "dark"} {
		if scheme == "dark" {
			p.click("#theme")
		}
		p.waitFor(figure("allowed") + " > " + evaluate[string](p, "String("+figure("allowed")+")")) // the chart is drawn again
		if got := evaluate[string](p, largestText); got != "title" {
			t.Errorf("the largest text has the ID %q, want the title", got)
		}
		png, err := chromedp.Run(p.ctx, chromedp.Screenshot(".live"))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "chart-"+scheme+".png"), png, 0o644); err != nil {
			t.Error(err)
		}
	}
}
