package rules_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/rules"
)

// FuzzParse parses any content. The result is a set of rules whose texts give the same set again,
// or an error of bounded length with positions inside the file.
func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"", "rules:\n  a: 5/second; penalty 20/hour fixed; policy allow; mode off\n",
		`{"rules": {"a\nb": "5/second", "é": "\"a;b\" = 1/day"}}`,
		`{"rules": {"a\b": "5/second"}}`,
		`{"rules":{a@": "5/second"}}`,
		"rules:\n  a: q = 5/day\n  a@gold: q = 9/day\nexceptions:\n  a:\n    acme: q = 7/day\n    10.0.0.0/8: mode off\n",
		"rules: &r\n  a: *r\n<<: !x {? [a] : b}\n", "--- |\n a\n...\n---\n%", "rules:\n  a: \x00\xff", "rules:\n\ta", "? - ? - [{",
		"rules:\r\n  a: >-\r\n    1/day\r\n  b: 1 per 9 minutes burst 0\r\n",
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		set, err := rules.Parse("f", text)
		if err != nil {
			checkFaults(t, text, err)
			return
		}
		if len(set.Names()) == 0 {
			t.Fatal("no error and no rules")
		}
		var again strings.Builder
		again.WriteString("rules:\n")
		for rule := range set.All() {
			// YAML has all escapes that Go uses for valid UTF-8. Only after "?" may a key be longer
			// than 1,024 characters.
			fmt.Fprintf(&again, "  ? %+q\n  : %+q\n", rule.FullName(), rule.Text())
		}
		if set2, err := rules.Parse("f", []byte(again.String())); err != nil || lines(set2) != lines(set) {
			t.Errorf("Parse(%q) = %v, want the same rules after a round trip", again.String(), err)
		}
	})
}

func checkFaults(t *testing.T, text []byte, err error) {
	if n := len(err.Error()); n > 100*1000 {
		t.Errorf("Parse() returned an error of %d bytes, want at most 100000", n)
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		t.Fatalf("%T is not a joined error: %v", err, err)
	}
	for i, err := range joined.Unwrap() {
		mistake, ok := errors.AsType[*rules.Error](err)
		if !ok && i < 100 {
			t.Fatalf("%T is not an Error: %v", err, err)
		}
		if ok && (mistake.Problem == "" || strings.Contains(mistake.Error(), "\n") || mistake.Line < 1 || mistake.Line > bytes.Count(text, []byte("\n"))+bytes.Count(text, []byte("\r"))+2) {
			t.Errorf("Parse() = %+v, want a one-line problem with a position inside the file", mistake)
		}
	}
}
