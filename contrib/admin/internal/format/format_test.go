package format

import (
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

func TestLimitText(t *testing.T) {
	for text, want := range map[string]string{
		"quota = 1000/month calendar":                     "1,000 per calendar month (quota)",
		"2000005/month calendar from 17 in Europe/Berlin": "2,000,005 per calendar month from 17 in Europe/Berlin",
		"10/second burst 20":                              "10 per second burst 20",
		"5 per 10 second fixed":                           "5 per 10 seconds fixed",
		"5 per 100ms burst 9":                             "5 per 100ms burst 9",
		"2 concurrent":                                    "2 concurrent",
	} {
		if got := Limit(bucket.MustRule("api", text).Limits()[0]); got != want {
			t.Errorf("Limit(%q) = %q, want %q", text, got, want)
		}
	}
}
