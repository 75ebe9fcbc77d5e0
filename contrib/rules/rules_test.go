package rules_test

import (
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// write makes a file in a temporary directory, and returns the path.
func write(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rules.yaml")
	rewrite(t, path, text)
	return path
}

func rewrite(t testing.TB, path, text string) {
	t.Helper()
	setup.Must(t, os.WriteFile(path, []byte(text), 0o600))
}

// lines returns the text of all rules in a set.
func lines(set *rules.Set) string {
	var b strings.Builder
	for rule := range set.All() {
		b.WriteString(rule.String() + "\n")
	}
	return b.String()
}

// TestExampleFile reads the file in the package comment.
func TestExampleFile(t *testing.T) {
	f, err := parser.ParseFile(token.NewFileSet(), "rules.go", nil, parser.ParseComments|parser.PackageClauseOnly)
	setup.Must(t, err)
	_, text, _ := strings.Cut(f.Doc.Text(), "\n\n\trules:")
	text, _, _ = strings.Cut("\trules:"+text, "\nThe name of a rule")
	set, err := rules.Parse("example", []byte(strings.ReplaceAll(text, "\t", "")))
	setup.Must(t, err)
	want := `api: 100 per 1 second burst 200; slack 20
webhook: 5 per 100ms; penalty 20 per 1 hour fixed; policy allow
login: 5 per 1 second; daily = 100 per 1 day calendar; policy deny; mode shadow
`
	if got := lines(set); got != want {
		t.Errorf("parsed rules:\n%swant:\n%s", got, want)
	}
	if got, want := set.Names(), []string{"api", "webhook", "login"}; !slices.Equal(got, want) {
		t.Errorf("names %q, want %q", got, want)
	}
	for range set.All() {
		break // the loop may end early
	}
}

// TestForms reads a rule in several forms of YAML, and then the text of the result.
func TestForms(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"rules: {a: 5/second}", "a: 5 per 1 second"},
		{`{"rules": {"a": "5/second; 100/hour; mode off"}}`, "a: 5 per 1 second; 100 per 1 hour; mode off"},
		{"rules:\n  a: >\n    5/second;\n    100/hour\n", "a: 5 per 1 second; 100 per 1 hour"},
		{"rules:\n  'a: b': 5/second", `"a: b": 5 per 1 second`},
		{"rules:\n  429: 5/second", "429: 5 per 1 second"},
		{"rules:\n  on: 5/second", "on: 5 per 1 second"},
		{"rules:\n  a: &unused 5/second", "a: 5 per 1 second"},
		{"\ufeffrules:\n  a: 5/second\n...\n", "a: 5 per 1 second"},
	} {
		set, err := rules.Parse("f", []byte(tt.text))
		if err != nil {
			t.Errorf("Parse(%q) failed: %v", tt.text, err)
			continue
		}
		if got := strings.TrimSuffix(lines(set), "\n"); got != tt.want {
			t.Errorf("Parse(%q) = %s, want %s", tt.text, got, tt.want)
		}
		rule := slices.Collect(set.All())[0]
		name, text := rule.Name(), rule.String()
		for _, prefix := range []string{name, strconv.Quote(name), ": "} {
			text = strings.TrimPrefix(text, prefix)
		}
		again, err := rules.Parse("f", []byte("rules:\n  \""+name+"\": '"+text+"'\n"))
		if err != nil || lines(again) != lines(set) {
			t.Errorf("%q: Parse(formatted rule) = %v, %v; want the same rule", tt.text, again, err)
		}
	}
}

func TestSetRule(t *testing.T) {
	set, err := rules.Load(write(t, "rules:\n  a: 5 per 100ms\n  b: 6 per 100ms"))
	setup.Must(t, err)
	rule, ok := set.Rule("b")
	if !ok || rule.Name() != "b" || !slices.Equal(rule.Limits(), []bucket.Limit{{Count: 6, Per: 100 * time.Millisecond}}) {
		t.Errorf("Rule(b) = %v, %v; want b with 6 per 100ms", rule, ok)
	}
	if rule, ok := set.Rule("c"); ok || rule != nil {
		t.Errorf("Rule(c) = %v, %v; want nil, false", rule, ok)
	}
}

func TestRuleWithoutAllocations(t *testing.T) {
	f := open(t, write(t, "rules: {a: 1/day, b: 1/day}"), rules.Options{})
	if n := testing.AllocsPerRun(100, func() { f.Rule("b") }); n != 0 {
		t.Errorf("Rule() made %v allocations, want 0", n)
	}
}

func BenchmarkFileRule(b *testing.B) {
	f, err := rules.Open("testdata/shop.yaml", rules.Options{Interval: -1})
	setup.Must(b, err)
	defer f.Close()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			f.Rule("login")
		}
	})
}

func TestTenThousandRules(t *testing.T) {
	var b strings.Builder
	b.WriteString("rules:\n")
	for i := range 10_000 {
		fmt.Fprintf(&b, "  rule-%d: 5/second; %d/hour; policy deny; mode shadow\n", i, i)
	}
	set, err := rules.Parse("f", []byte(b.String()))
	setup.Must(t, err)
	if last, _ := set.Rule("rule-9999"); len(set.Names()) != 10_000 || last.Limits()[1].Count != 9999 {
		t.Errorf("parsed %d rules, the last being %v; want 10000, with a last count of 9999", len(set.Names()), last)
	}
}
