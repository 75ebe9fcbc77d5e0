package docs_test

import (
	"regexp"
	"strings"
	"testing"
)

// Each row in the tables of docs/internals/threats.md names existing tests. A row begins with a
// sentence.
func TestThreatsHaveTests(t *testing.T) {
	var tests strings.Builder
	for _, text := range readFiles(t, `_test\.go$`) {
		tests.WriteString(text)
	}
	const doc = "docs/internals/threats.md"
	rows := regexp.MustCompile(`(?m)^\| (.*?\.) \|.*\| *(.*?) *\|$`).FindAllStringSubmatch(readFiles(t, doc)[doc], -1)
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
