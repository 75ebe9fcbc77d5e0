package catalog

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

func entry(rule, source string) Entry {
	return Entry{Rule: bucket.MustRule(rule, "1/hour"), Source: Source{Text: source}}
}

func TestList(t *testing.T) {
	var node struct{ Catalog }
	for _, e := range []Entry{entry("b", "user"), entry("a", "user"), entry("b", "address"), entry("b", "user"), {Source: Source{Text: "tenant"}}} {
		Add(Of(&node), e)
	}
	var got []string
	for _, e := range List(Of(&node)) {
		got = append(got, e.Source.Text)
	}
	if want := []string{"tenant", "user", "address", "user"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A service may make its limits for each request.
func TestCatalogIsBounded(t *testing.T) {
	c := Of("a limiter without a catalog")
	for i := range 2 * maxNames {
		Add(c, entry("one name", fmt.Sprint(i)))
		Add(c, entry(fmt.Sprint(i), "one source"))
	}
	if n := len(List(c)); n != maxVariants+maxNames-1 {
		t.Errorf("%d entries", n)
	}
}
