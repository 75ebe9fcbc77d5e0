package yamltext_test

import (
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/yamltext"
)

func TestHowManyEntriesFit(t *testing.T) {
	for entry, separators := range map[string]int{
		"    acme: quota = 5000/month calendar\n":                    3,
		"    0a9f8c1e-9e7z-4d6A-8a3Z-1c2d3e4f5a60: 5 per minute\r\n": 2,
		"    203.0.113.0/24: mode off # an office\n":                 4,
		"# Acme, Inc.: https://example.com/tickets/1, \"EMEA\"\n":    2,
		"a: b # c, d\re: {f,g}\n":                                    7,
		"a: {\"b #\", c, d}\n":                                       9,
		"a: {b# c, d, e}\n":                                          7,
		`"a@gold": "5/day; 9/week",`:                                 9,
		"- - ? [{&a !b *c 'd' |>%}]\n...\n":                          20,
	} {
		text := strings.Repeat(entry, yamltext.MaxSize/(len(entry)+224*separators))
		if err := yamltext.CheckSize([]byte(text)); err != nil {
			t.Errorf("CheckSize(the most entries %q) = %v, want nil", entry, err)
		}
		if err := yamltext.CheckSize([]byte(text + entry)); err == nil {
			t.Errorf("CheckSize(one more entry %q) = nil, want an error", entry)
		}
	}
}
