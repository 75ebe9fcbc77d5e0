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
		"`\"([^`]+)\"`": `^(cluster|contrib/admin|httpmw|internal|transport)/.*\.(go|html)$`,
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
