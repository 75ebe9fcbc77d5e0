package rules_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func TestFileOfTheDocs(t *testing.T) {
	const name = "../../docs/rules-file.md"
	page, err := os.ReadFile(name)
	setup.Must(t, err)
	file := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)
	if file == nil {
		t.Fatalf("%s has no rules file", name)
	}
	if _, err := rules.Parse(name, file[1]); err != nil {
		t.Error(err)
	}
}
