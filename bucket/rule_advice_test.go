package bucket_test

import (
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
)

// Each text is an edit of a running rule. An error warns exactly if its remedy can reset the counts.
func TestAdviceSaysIfCountsStartAtZero(t *testing.T) {
	for text, resets := range map[string]bool{
		"1000/month from 17":                  true,
		"quota = 1000/month from 17":          false,
		"1000/month sliding calendar":         true,
		"1000/month calendar aligned":         false,
		"1000/week calendar from 2":           false,
		"2000/day log":                        true,
		"daily = 2000/day log":                false,
		"5000000000/day sliding":              true,
		"1000/day aligned":                    true,
		"1000/day fixed burst 5":              false,
		"1000/day log; slack 5":               true,
		"1000/day leaky; slack 5":             true,
		"9/month calendar; 99/month calendar": true,
		"1000/month calendar; 2 concurrent":   true,
	} {
		_, err := bucket.ParseRule("api", text)
		if err == nil || strings.Contains(err.Error(), "starts at zero") != resets {
			t.Errorf("ParseRule(%q) = %v, want an error, which says that counts start at zero: %t", text, err, resets)
		}
	}
}
