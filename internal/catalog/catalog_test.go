package catalog

import (
	"fmt"
	"slices"
	"testing"
)

type rule string

func (r rule) Name() string { return string(r) }
func (rule) Plan() string   { return "" }

func entry(name, source string) Entry[rule] { return Entry[rule]{rule(name), Source{Text: source}} }

func TestList(t *testing.T) {
	var node struct{ Catalog[rule] }
	for _, e := range []Entry[rule]{entry("b", "user"), entry("a", "user"), entry("b", "address"), entry("b", "user"), {Source: Source{Text: "tenant"}}} {
		Add(&node, e)
	}
	var got []string
	for _, e := range List(&node) {
		got = append(got, e.Source.Text)
	}
	if want := []string{"tenant", "user", "address", "user"}; !slices.Equal(got, want) {
		t.Errorf("listed sources = %q, want %q", got, want)
	}
}

// A service may make its limits for each request.
func TestCatalogIsBounded(t *testing.T) {
	c := new(Catalog[rule])
	for i := range 2 * maxNames {
		Add(c, entry("one name", fmt.Sprint(i)))
		Add(c, entry(fmt.Sprint(i), "one source"))
	}
	if n := len(List(c)); n != maxVariants+maxNames-1 {
		t.Errorf("List() returned %d entries, want %d", n, maxVariants+maxNames-1)
	}
}

func TestUnwrap(t *testing.T) {
	type wrapper struct{ Holder[rule] }
	node := new(struct{ Catalog[rule] })
	var wrapped Holder[rule] = wrapper{wrapper{node}}
	if got := Unwrap(wrapped); got != wrapped {
		t.Errorf("Unwrap() before SetLimiter = %v, want the wrapper", got)
	}
	SetLimiter(node)
	if got := Unwrap(wrapped); got != node {
		t.Errorf("Unwrap() = %v, want the node", got)
	}
}
