package tutorials_test

import (
	"html"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// The dashboard's page shows lines of each tutorial's source, in their order.
func TestPageShowsTheSource(t *testing.T) {
	page, err := os.ReadFile("../internal/dashboard/page/tutorials.html")
	setup.Must(t, err)
	excerpts := regexp.MustCompile(`(?s)cmd/demo/tutorials/(\w+\.go).*?<pre><code>(.*?)</code>`).FindAllStringSubmatch(string(page), -1)
	if tutorials := strings.Count(string(page), "<section"); len(excerpts) != tutorials {
		t.Errorf("%d excerpts for %d tutorials", len(excerpts), tutorials)
	}
	for _, excerpt := range excerpts {
		file, code := excerpt[1], html.UnescapeString(excerpt[2])
		source, err := os.ReadFile(file)
		setup.Must(t, err)
		rest := string(source)
		for line := range strings.SplitSeq(code, "\n") {
			if line == "" || strings.HasPrefix(line, "//") {
				continue
			}
			_, after, found := strings.Cut(rest, "\t"+line+"\n")
			if !found {
				t.Fatalf("%s doesn't have this line, or not in this order:\n%s", file, line)
			}
			rest = after
		}
	}
}

// A tutorial's text and its buttons have the same order, so its code must have that order too.
func TestRoutesAreInTheOrderOfTheButtons(t *testing.T) {
	page, err := os.ReadFile("../internal/dashboard/page/tutorials.html")
	setup.Must(t, err)
	for _, section := range strings.Split(string(page), "<section")[1:] {
		code, buttons, _ := strings.Cut(section, `class="requests"`)
		var positions []int
		for _, route := range regexp.MustCompile(`"[A-Z]+ (/[\w/-]+)"`).FindAllStringSubmatch(code, -1) {
			if button := strings.Index(buttons, " "+route[1]); button >= 0 {
				positions = append(positions, button)
			}
		}
		if !slices.IsSorted(positions) {
			t.Errorf("the routes and the buttons differ in their order:%s", section)
		}
	}
}
