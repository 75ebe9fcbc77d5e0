package httpmw_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
)

// The number of proxies is enough, if their addresses are unknown.
func TestTrustHops(t *testing.T) {
	for _, x := range []struct {
		name string
		hops int
		xff  []string
		want string
	}{
		{"Heroku's router", 1, lines("203.0.113.7"), "203.0.113.7"},
		{"Heroku's router, forged", 1, lines("198.51.100.1, 203.0.113.7"), "203.0.113.7"},
		{"Cloud Run, IPv6", 1, lines("2001:db8:1:2:3::4"), "2001:db8:1:2::/64"},
		{"App Platform, IPv4 as IPv6", 1, lines("::ffff:203.0.113.7"), "203.0.113.7"},
		{"Google's balancer", 2, lines("203.0.113.7, 198.51.100.9"), "203.0.113.7"},
		{"Google's balancer, forged", 2, lines("192.0.2.1,192.0.2.2, 203.0.113.7, 198.51.100.9"), "203.0.113.7"},
		{"a CDN and a router, each with its line", 2, lines("192.0.2.1", "203.0.113.7", "198.51.100.9"), "203.0.113.7"},
		{"a probe of the platform", 1, nil, "10.0.0.2"},
		{"too few proxies", 3, lines("203.0.113.7"), "203.0.113.7"},
		{"unreadable", 1, lines("203.0.113.7, unknown"), "10.0.0.2"},
	} {
		r := &http.Request{RemoteAddr: "10.0.0.2:80", Header: http.Header{"X-Forwarded-For": x.xff}}
		if got, err := httpmw.TrustHops(x.hops).Key(r); got != x.want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", x.name, got, err, x.want)
		}
	}
}

// All addresses of a client share a bucket, in any form and in any header.
func TestSpellingsOfAClient(t *testing.T) {
	for want, spellings := range map[string][]string{
		"203.0.113.7": {"203.0.113.7", "203.0.113.7:80", "::ffff:203.0.113.7", "[::ffff:cb00:7107]:80", "0:0:0:0:0:ffff:203.0.113.7",
			"64:ff9b::203.0.113.7",                 // NAT64
			"2002:cb00:7107::1",                    // 6to4
			"2002:cb00:7107:9::2",                  // another network of the same client
			"2001:0:c000:201:8000:63bf:34ff:8ef8"}, // Teredo
		"2001:db8:1:2::/64": {"2001:db8:1:2::3", "2001:0DB8:0001:0002:ffff::", "[2001:db8:1:2::3%eth0]:443", "2001:db8:1:2:3:4:5.6.7.8"},
	} {
		for _, s := range spellings {
			for name, r := range map[string]*http.Request{
				"TrustHeader": {RemoteAddr: "10.0.0.2:80", Header: http.Header{"Fly-Client-Ip": {s}}},
				"TrustHops":   {RemoteAddr: "10.0.0.2:80", Header: http.Header{"X-Forwarded-For": {s}}},
			} {
				key := httpmw.TrustHeader("Fly-Client-IP")
				if name == "TrustHops" {
					key = httpmw.TrustHops(1)
				}
				if got, err := key.Key(r); got != want || err != nil {
					t.Errorf("%s, %s: got %q, %v, want %q", name, s, got, err, want)
				}
			}
		}
	}
}

// 50 addresses of one network share a limit.
func TestNetworkSharesALimit(t *testing.T) {
	h := httpmw.New(newNode(t), httpmw.TrustHeader("Fly-Client-IP")).Limit("api", "1/hour").Wrap(silent())
	for i := range 50 {
		if w := send(h, "GET", "/", "Fly-Client-IP", fmt.Sprintf("2001:db8:1:2::%x", i)); (w.Code == 200) != (i == 0) {
			t.Errorf("address %d: got %d", i, w.Code)
		}
	}
}
