package middleware

import (
	"strings"
	"testing"
)

// What a lenient server skips makes no new key, wherever it stands.
func TestPaddingOfCredentials(t *testing.T) {
	spaces := []string{" ", "\t", "\u0085", "\u00a0", "\u2003", "\u3000", "\ufeff", "\x85", "\xa0"}
	for pattern, paddings := range map[string][]string{
		"~Bearer~ ~abc~": spaces, "~Token~ ~abc~": spaces, "~abc~": spaces, "~Basic~ ~YT~piYw~==~": spaces,
		"Basic ~YT~piYw~==~": {"!", ".", "é"},
	} {
		want := HeaderKey("Authorization", strings.ReplaceAll(pattern, "~", ""))
		for _, padding := range paddings {
			value := strings.ReplaceAll(pattern, "~", padding+padding)
			if got := HeaderKey("Authorization", value); got != want {
				t.Errorf("%q has the key %q, want %q", value, got, want)
			}
		}
	}
}

func TestLenientBase64(t *testing.T) {
	for _, value := range []string{"Basic YTo-Pj4_", "Basic YTo+Pj4/A", "Basic YTo-Pj4/B="} {
		if got := HeaderKey("Authorization", value); got != "Basic YTo+Pj4/" {
			t.Errorf("%q has the key %q", value, got)
		}
	}
}
