package load

import "testing"

// FuzzPolicy reads any RateLimit-Policy of a server.
func FuzzPolicy(f *testing.F) {
	f.Add(`"20 per 1 second";q=20;w=1, "a,b";q=0;w=60, 20;w=1`)
	f.Fuzz(func(t *testing.T, header string) {
		limits, _ := parsePolicy(header)
		for _, l := range limits {
			if l.Count < 0 || l.Per < 0 {
				t.Errorf("parsePolicy(%q) returned %#v, want no negative count or period", header, l)
			}
		}
	})
}
