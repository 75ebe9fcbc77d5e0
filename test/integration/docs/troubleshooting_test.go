package docs_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Operators search the page for what they see, so its texts, metrics and alerts must be the real
// ones.
func TestTroubleshootingQuotesTheCode(t *testing.T) {
	const path = "docs/troubleshooting.md"
	page := readFiles(t, "^"+path+"$")[path]
	for pattern, sources := range map[string]string{
		"`\"([^`]+)\"`": `^(cluster|cmd/shoal|contrib/admin|contrib/rules|httpmw|internal|transport)/.*\.(go|html)$`,
		"`(shoal_\\w+)": `^docs/observability\.md$`, // another test compares its table with the code
		"`(Shoal\\w+)`": `^contrib/prom/alerts\.yaml$`,
	} {
		files := readFiles(t, sources)
		maps.DeleteFunc(files, func(path, _ string) bool { return strings.HasSuffix(path, "_test.go") })
		source := strings.Join(slices.Collect(maps.Values(files)), "\n")
		quotes := regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1)
		if len(quotes) == 0 {
			t.Errorf("%s has no match", pattern)
		}
		for _, quote := range quotes {
			if !strings.Contains(source, quote[1]) {
				t.Errorf("%s: %q is not in %s", path, quote[1], sources)
			}
		}
	}
}

// The page on observability sends the readers of every alert here.
func TestTroubleshootingHasEveryAlert(t *testing.T) {
	const page, alerts = "docs/troubleshooting.md", "contrib/prom/alerts.yaml"
	files := readFiles(t, "^("+page+"|"+alerts+")$")
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(files[alerts], -1) {
		if !strings.Contains(files[page], "`"+alert[1]+"`") {
			t.Errorf("%s lacks %s", page, alert[1])
		}
	}
}

// The default logger drops levels below warnings. So if the page quotes such a message, the same
// line must name the level.
func TestTroubleshootingQuotesVisibleMessages(t *testing.T) {
	const path = "docs/troubleshooting.md"
	var hidden strings.Builder
	for name, text := range readFiles(t, `^(cluster|cmd/shoal|httpmw|internal|transport)/.*\.go$`) {
		if !strings.HasSuffix(name, "_test.go") {
			hidden.WriteString(strings.Join(regexp.MustCompile(`\.(Info|Debug|Log)(Context)?\(.*`).FindAllString(text, -1), "\n"))
		}
	}
	for line := range strings.Lines(readFiles(t, "^"+path+"$")[path]) {
		for _, quote := range regexp.MustCompile("`\"([^`]+)\"`").FindAllStringSubmatch(line, -1) {
			if strings.Contains(hidden.String(), quote[1]) && !strings.Contains(line, "`INFO`") {
				t.Errorf("%s quotes %q, which the default logger drops; log it as a warning, or name its level", path, quote[1])
			}
		}
	}
}
