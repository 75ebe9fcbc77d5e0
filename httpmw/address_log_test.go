package httpmw_test

import (
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
)

func TestUntrustedProxyIsLoggedOnce(t *testing.T) {
	ingress := netip.MustParsePrefix("10.0.0.0/24")
	for _, tt := range []struct {
		name            string
		key             httpmw.Key
		peer, forwarded string
		warnings        int
	}{
		{"no trust", httpmw.ClientIP(), "10.0.0.1", "203.0.113.7", 1},
		{"a sidecar", httpmw.ClientIP(), "[::1]", "203.0.113.7", 1},
		{"the wrong network", httpmw.ClientIP(ingress), "10.0.1.1", "203.0.113.7", 1},
		{"a private client behind a trusted proxy", httpmw.ClientIP(ingress), "10.0.0.1", "192.168.0.7", 0},
		{"a private client behind a trusted hop", httpmw.TrustHops(1), "10.0.0.1", "192.168.0.7", 0},
		{"a private client", httpmw.ClientIP(), "10.0.0.1", "", 0},
		{"a forged header", httpmw.ClientIP(), "203.0.113.7", "10.0.0.1", 0},
	} {
		var log strings.Builder
		h := httpmw.New(newNode(t), tt.key, logTo(&log)).Limit("api", "9/day").Wrap(silent())
		for range 3 {
			r := httptest.NewRequest("GET", "/", nil)
			r.RemoteAddr = tt.peer + ":4711"
			if tt.forwarded != "" {
				r.Header.Set("X-Forwarded-For", tt.forwarded)
			}
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
		if n := strings.Count(log.String(), "a proxy that isn't trusted"); n != tt.warnings {
			t.Errorf("%s: %d warnings, want %d", tt.name, n, tt.warnings)
		}
	}
}
