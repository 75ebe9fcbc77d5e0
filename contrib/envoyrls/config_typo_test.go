package envoyrls_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
)

// A tab or an invisible character stands in place of each space, and at the end of each line. The result
// is that of the clean file, or an error or a warning names the character.
func TestInvisibleTyposAreNamed(t *testing.T) {
	const clean = `domain: edge
descriptors:
  - key: path
    value: /login
    shadow_mode: true
    rate_limit:
      unit: minute
      requests_per_unit: 5
    descriptors:
      - key: tenant
        rate_limit: {unit: hour, requests_per_unit: 9}
  - key: user
    rate_limit:
      name: user
      replaces:
        - name: other
      requests_per_unit: 7
      unit: day
`
	want := ruleTexts(config(t, clean))
	for typo, cause := range map[string]string{"\t": "with a tab", "\u00a0": "U+00A0", "\u200b": "U+200B", "\u3000": "U+3000"} {
		for i, c := range clean {
			var text string
			switch c {
			case ' ':
				text = clean[:i] + typo + clean[i+1:]
			case '\n':
				text = clean[:i] + typo + clean[i:]
			default:
				continue
			}
			got, err := envoyrls.ParseConfig("c", []byte(text))
			if err == nil {
				err = errors.Join(got.Warnings()...)
			}
			if err == nil && ruleTexts(got) == want {
				continue
			}
			if !strings.Contains(fmt.Sprint(err), cause) {
				t.Errorf("ParseConfig(%q in line %d) = %v, want the clean file's rules, or %q", typo, 1+strings.Count(clean[:i], "\n"), err, cause)
			}
		}
	}
}
