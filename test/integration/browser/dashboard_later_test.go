//go:build programs

package browser

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestDashboardLater gives the page's scripts the data of several minutes, instead of waiting for it.
func TestDashboardLater(t *testing.T) {
	p := openDashboard(t, startDemo(t), 1280, 900, "light")
	t.Run("labels of the chart", func(t *testing.T) { testChartLabels(page{t, p.ctx}) })
	t.Run("text of the limit", func(t *testing.T) { testLimitText(page{t, p.ctx}) })
	t.Run("labels on a phone", func(t *testing.T) { testLabelsFit(page{t, p.ctx}) })
	t.Run("news of a split", func(t *testing.T) { testSplitNews(page{t, p.ctx}) })
	t.Run("headline", func(t *testing.T) { testHeadline(page{t, p.ctx}) })
}

// chartTexts is a function that returns the texts on a chart after some seconds of a load. The limit
// allows 500 requests per second and a burst of 500, and the users send a certain rate.
const chartTexts = `async (seconds, rate, queues) => {
	const {Series} = await import("./series.js"), {Chart} = await import("./chart.js"), series = new Series();
	series.load = {perSecond: 500, savedTokens: 100, queues};
	for (let t = 200; t <= seconds * 1000; t += 200) {
		const sent = rate * t / 1000, most = Math.min(sent, 500 + t / 2);
		series.add({t, began: 0, allowed: {1: most}, denied: sent - most, most});
	}
	const canvas = document.body.appendChild(document.createElement("canvas")), texts = [];
	canvas.style.cssText = "width: 600px; height: 300px";
	canvas.getContext("2d").fillText = text => texts.push(text);
	new Chart(canvas, series).draw();
	canvas.remove();
	return texts;
}`

func testChartLabels(p page) {
	const limit, cut = "limit 500/s", "↑ more denied than fit here"
	for _, tt := range []struct {
		seconds, rate int
		queues        bool
		want          []string
	}{
		{3, 600, false, []string{limit + " + first burst"}},
		{30, 600, false, []string{"first burst", limit}},
		{30, 600, true, []string{"queues filling", limit}},
		{90, 600, false, []string{limit}},
		{90, 600, true, []string{limit}},
		{90, 1250, false, []string{limit}}, // the chart ends at 1,200
		{90, 5000, false, []string{cut, limit}},
	} {
		texts := evaluate[[]string](p, fmt.Sprintf("(%s)(%d, %d, %t)", chartTexts, tt.seconds, tt.rate, tt.queues))
		isOnAxis := func(text string) bool { return text == "now" || strings.ContainsAny(text[:1], "0123456789") }
		if got := slices.DeleteFunc(texts, isOnAxis); !slices.Equal(got, tt.want) {
			p.t.Errorf("labels after %d s at %d/s = %q, want %q", tt.seconds, tt.rate, got, tt.want)
		}
	}
}

// The text of the limit names all that its line includes. Five users have 100/minute each.
func testLimitText(p page) {
	for _, tt := range []struct {
		savedTokens, slackTokens, line int
		want                           string
	}{
		{0, 0, 500, "500/minute"},
		{0, 50, 750, "500/minute + slack"},
		{0, 0, 1000, "500/minute + another window"},
		{0, 50, 1250, "500/minute + another window + slack"},
		{100, 0, 1000, "500/minute + saved tokens"},
		{100, 50, 1250, "500/minute + saved tokens + slack"},
	} {
		got := evaluate[string](p, fmt.Sprintf(`import("./series.js").then(({Series}) => {
			const series = new Series(), counts = {allowed: {}, denied: 0, most: %d};
			series.load = {addsUp: true, users: 5, perSecond: 500 / 60, period: 60, savedTokens: %d, slackTokens: %d};
			series.add({t: 5000, began: 0, ...counts, minute: counts});
			return series.limitText();
		})`, tt.line, tt.savedTokens, tt.slackTokens))
		if got != tt.want {
			p.t.Errorf("limitText() for %+v = %q", tt, got)
		}
	}
}

// No text of a narrow chart is cut off, wherever an event is, and however long the limit's text is.
func testLabelsFit(p page) {
	cut := evaluate[[]string](p, `(async () => {
		const {Series} = await import("./series.js"), {Chart} = await import("./chart.js"), series = new Series(), cut = [];
		series.load = {addsUp: true, perSecond: 1e6 / 60, period: 60, savedTokens: 1000, slackTokens: 500};
		for (let t = 1000; t <= 60000; t += 1000) {
			const counts = {allowed: {1: t}, denied: 0, most: 2e6};
			series.add({t, began: 0, ...counts, minute: counts});
		}
		const canvas = document.body.appendChild(document.createElement("canvas")), draw = canvas.getContext("2d");
		canvas.style.cssText = "width: 270px; height: 240px"; // as on a screen of 320 px
		let left = 0, marks = 0; // the events are clipped at left
		draw.rect = x => { left ||= x; };
		draw.clearRect = () => { left = 0; };
		draw.fillText = (text, x, y, maxWidth = Infinity) => {
			const width = Math.min(draw.measureText(text).width, maxWidth);
			const begin = x - width * {left: 0, center: .5, right: 1}[draw.textAlign];
			const isMark = text.startsWith("replica");
			if (isMark) marks++;
			if (begin < (isMark ? left : 0) || begin + width > 270) cut.push(text + " at " + Math.round(begin));
		};
		for (let t = 1000; t < 60000; t += 2000) {
			const chart = new Chart(canvas, series);
			chart.mark([{t, kind: "thaw", text: "replica-3 runs again"}]);
			chart.draw();
		}
		canvas.remove();
		return marks === 30 ? cut : [...cut, "only " + marks + " of 30 events"];
	})()`)
	if len(cut) > 0 {
		p.t.Errorf("these texts are cut off: %q", cut)
	}
}

// The page says that the replicas share a limit only while they are one cluster.
func testHeadline(p page) {
	for unity, want := range map[string]bool{"settled": true, "changing": true, "split": false, "apart": false, "merging": false} {
		lead := evaluate[string](p, fmt.Sprintf(`(async () => {
			const {Series} = await import("./series.js"), {show} = await import("./load.js");
			const load = {users: 5, rate: 10, over: 0, allowed: 0, median: 0, savedTokens: 0};
			show({load, replicas: [{state: "ready"}, {state: "ready"}], unity: %q}, new Series());
			return document.querySelector(".lead").textContent;
		})()`, unity))
		for _, claim := range []string{"share one limit", "whichever replicas answer"} {
			if got := strings.Contains(lead, claim); got != want {
				p.t.Errorf("a %s cluster: the page says %q = %t, want %t", unity, claim, got, want)
			}
		}
	}
}

func testSplitNews(p page) {
	for _, tt := range []struct {
		seconds     int
		unity, want string
	}{
		{12, "settled", "news (12\u00a0s ago)"},
		{60, "settled", ""},
		{150, "split", "news (2\u00a0min ago)"},
	} {
		got := evaluate[string](p, fmt.Sprintf(`import("./replicas.js").then(({show}) => {
			show({t: 5000 + %d * 1000, unity: %q, replicas: [], splitNews: {t: 5000, text: "news"}});
			return document.getElementById("splitNews").textContent;
		})`, tt.seconds, tt.unity))
		if got != tt.want {
			p.t.Errorf("news after %d s in a %s cluster = %q, want %q", tt.seconds, tt.unity, got, tt.want)
		}
	}
}
