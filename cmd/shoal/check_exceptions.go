package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
)

// exceptionPrinter prints the exceptions of a file's rules. All plans of a rule share its exceptions,
// so printing each exception under each plan would take a million lines for a thousand of both. The printer
// therefore sorts the exceptions into groups, lists each group once, and checks a plan against whole groups.
type exceptionPrinter struct {
	w      io.Writer
	groups map[*exception.Table][]*group
}

// group holds the exceptions of a table that differ only in their keys and numbers, and thus fit the
// same plans.
type group struct {
	exceptions  []exception.Exception
	keys        map[string]bool
	listedUnder *bucket.Rule // nil until the exceptions are printed
}

// print prints the exceptions of a rule or a plan, with warnings about those without an effect.
func (p exceptionPrinter) print(rule *bucket.Rule) {
	var own []exception.Exception // those that the file lists under the plan
	tables := exception.Tables(rule)
	if len(tables) > 1 {
		own = tables[1].List()
	}
	for _, table := range tables {
		if p.groups[table] == nil {
			p.groups[table] = groupsOf(table)
		}
		for _, g := range p.groups[table] {
			if !isForOtherPlans(rule, g.exceptions[0].Change) {
				g.list(p.w, rule)
				g.warnOfMisfit(p.w, rule, own)
			}
		}
	}
}

func groupsOf(table *exception.Table) (groups []*group) {
	byShape := map[string]*group{}
	for _, e := range table.List() {
		shape := shapeOf(e.Change)
		g := byShape[shape]
		if g == nil {
			g = &group{keys: map[string]bool{}}
			byShape[shape], groups = g, append(groups, g)
		}
		g.exceptions, g.keys[e.Key] = append(g.exceptions, e), true
	}
	return groups
}

// shapeOf returns the text of a change with each count replaced by 1, and without bursts. A count of 0 stays
// 0, because isForOtherPlans treats it differently.
func shapeOf(c bucket.Change) string {
	c.Limits = slices.Clone(c.Limits)
	for i, l := range c.Limits {
		c.Limits[i].Count, c.Limits[i].Burst = min(l.Count, 1), 0
	}
	return c.String()
}

// isForOtherPlans reports whether a change only resizes named limits that a plan doesn't have. For example,
// "quota = 5000/month calendar" isn't meant for a plan without a quota, and deserves no warning under that
// plan. A change with a count of 0 does deserve the warning, because it is meant to lock a key out under
// every plan, and fails to do so under this one.
func isForOtherPlans(plan *bucket.Rule, c bucket.Change) bool {
	concernsPlan := func(l bucket.Limit) bool {
		isOwn := slices.ContainsFunc(plan.Limits(), func(own bucket.Limit) bool { return own.Name == l.Name })
		return l.Name == "" || l.Count == 0 || isOwn
	}
	return !c.HasMode && !slices.ContainsFunc(c.Limits, concernsPlan)
}

// list prints the group's exceptions. If the group has several, and they were printed under an earlier plan,
// list only refers to that plan.
func (g *group) list(w io.Writer, rule *bucket.Rule) {
	if g.listedUnder != nil && len(g.exceptions) > 1 {
		fmt.Fprintf(w, "  except for %s, as under %s\n", describeKeys(g.exceptions[0].Key, len(g.exceptions)), g.listedUnder.FullName())
		return
	}
	g.listedUnder = rule
	for _, e := range g.exceptions {
		fmt.Fprintf(w, "  except for %q: %v\n", e.Key, e.Change)
		if key := keyOfClient(e.Key); key != e.Key {
			fmt.Fprintf(w, "  warning: this exception won't match its client, whose key is %q; use that key\n", key)
		}
		if typo := typoInKey(e.Key); typo != "" {
			fmt.Fprintf(w, "  warning: %s\n", typo)
		}
	}
}

// typoInKey returns a warning about a key that is valid, but probably matches nobody, or else "".
func typoInKey(key string) string {
	first, _ := utf8.DecodeRuneInString(key)
	switch {
	case unicode.Is(unicode.Quotation_Mark, first):
		return "the quotation marks are part of this key; remove them, or use one pair of straight ones"
	case strings.ContainsAny(key, ",;"):
		return "this is one key; if you mean several, give each its own line"
	}
	return ""
}

// warnOfMisfit warns if the group's exceptions can't be applied to the limits of a plan. own holds the
// exceptions that the file lists under that plan. Their keys are left out of the warning, because the user
// has already given those keys an exception for this plan.
func (g *group) warnOfMisfit(w io.Writer, plan *bucket.Rule, own []exception.Exception) {
	_, err := plan.Apply(g.exceptions[0].Change)
	if err == nil {
		return
	}
	remedied := map[string]bool{}
	for _, e := range own {
		if g.keys[e.Key] {
			remedied[e.Key] = true
		}
	}
	if i := slices.IndexFunc(g.exceptions, func(e exception.Exception) bool { return !remedied[e.Key] }); i >= 0 {
		_, err = plan.Apply(g.exceptions[i].Change)
		keys := describeKeys(g.exceptions[i].Key, len(g.exceptions)-len(remedied))
		fmt.Fprintf(w, "  warning: the exception for %s has no effect here: %v\n", keys, err)
	}
}

func describeKeys(first string, count int) string {
	if count == 1 {
		return fmt.Sprintf("%q", first)
	}
	return fmt.Sprintf("%q and %d more", first, count-1)
}

// keyOfClient returns the key under which the sidecar counts an address, a small IPv6 network or a
// bearer token. Any other text is returned unchanged.
func keyOfClient(text string) string {
	finder := clientaddr.Default()
	_, bits := finder.PrefixLengths()
	if network := exception.Network(text); network.Bits() > bits {
		return finder.Key(network.Addr())
	}
	if address, ok := clientaddr.Parse(text); ok {
		return finder.Key(address)
	}
	if strings.HasPrefix(strings.ToLower(text), "bearer ") {
		return keyfunc.HeaderKey("Authorization", text)
	}
	return text
}
