package httpapi_test

import (
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/httpmw"
)

// test/conformance has the headers of /take. These are the calls with one decision.
func TestHeadersOfOtherCalls(t *testing.T) {
	simulate(t, func(s *server) {
		rules := httpapi.Rules(bucket.MustRule("low", "10/hour fixed; low priority 20%"), bucket.MustRule("exports", "1 concurrent"))
		s.Handler, _ = httpapi.New(s.node, httpapi.Options{Rule: rules, NoToken: true, Hosts: []string{"example.com"}, X: httpmw.XRateLimit()})
		if _, err := s.node.Override(s.Context(), cluster.Override{Rule: "exports", Key: "eve", Block: true, By: "operator", Until: time.Now().Add(time.Minute)}); err != nil {
			s.Fatal(err)
		}
		for _, tt := range []struct{ path, body, remaining, want string }{
			{"/wait", `{"rule": "low", "key": "a", "wait": 1}`, "7", `"10 per 1 hour fixed";r=7;t=3600 10 7 946688400`},
			{"/adjust", `{"rule": "low", "key": "a", "cost": 7}`, "0", ``},
			{"/peek", `{"rule": "low", "key": "a"}`, "0", `"10 per 1 hour fixed";r=0;t=3600 10 0 946688400 3600`},
			{"/acquire", exports(`"ttl": 10`), "0", `"1 concurrent";r=0 1 0`},
			{"/acquire", exports(`"ttl": 10`), "0", `"1 concurrent";r=0 1 0 1`},
			{"/acquire", `{"rule": "exports", "key": "eve", "ttl": 10}`, "0", `"1 concurrent";r=0;t=60 1 0 946684860 60`},
		} {
			w := s.post(tt.path, tt.body)
			var values []string
			for _, name := range []string{"RateLimit", "X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "Retry-After"} {
				values = append(values, w.Header().Values(name)...)
			}
			if got := strings.Join(values, " "); got != tt.want || !strings.Contains(w.Body.String(), `"remaining":`+tt.remaining+",") {
				s.Errorf("POST %s %s = %s with %s, want %s and %s remaining", tt.path, tt.body, got, w.Body, tt.want, tt.remaining)
			}
		}
	})
}
