package docs_test

import (
	"regexp"
	"strings"
	"testing"
)

// Each row in the tables of threats.md and resources.md names existing tests. A row begins with a
// sentence.
func TestThreatsHaveTests(t *testing.T) {
	var tests strings.Builder
	for _, text := range readFiles(t, `_test\.go$`) {
		tests.WriteString(text)
	}
	pages := readFiles(t, `^docs/internals/`)
	text := pages["docs/internals/threats.md"] + pages["docs/internals/resources.md"]
	rows := regexp.MustCompile(`(?m)^\| (.*?\.) \|.*\| *(.*?) *\|$`).FindAllStringSubmatch(text, -1)
	if len(rows) < 20 {
		t.Errorf("only %d rows", len(rows))
	}
	for _, row := range rows {
		for name := range strings.SplitSeq(row[2], ", ") {
			if !strings.Contains(tests.String(), "\nfunc "+strings.Trim(name, "`")+"(") {
				t.Errorf("%s: there is no test %s", row[1], name)
			}
		}
	}
}
