package clientaddr

import (
	"net/netip"
	"strings"
	"testing"
)

// Proxies write addresses in many forms.
func TestUnreadableAddresses(t *testing.T) {
	for hop, want := range map[string]string{
		"2001:db8:1:2::3:54321":               "2001:db8:1:2::/64", // a group has at most 4 digits, so 54321 is a port
		"2001:db8:1:2:3:4:5:6:80":             "2001:db8:1:2::/64", // an address has 8 groups, so 80 is a port
		"2001:db8:1:2::3:65536":               "10.0.0.2",
		"2001:db8:1:2:3:4:5:6:7:80":           "10.0.0.2",
		"203.0.113.7:1:54321":                 "10.0.0.2",
		"[2001:db8:1:2::3:54321]":             "10.0.0.2",
		"[203.0.113.7]":                       "10.0.0.2",
		"[203.0.113.7]:80":                    "10.0.0.2",
		"[2001:db8:1:2::3":                    "10.0.0.2",
		"[2001:db8:1:2::3]x":                  "10.0.0.2",
		"[2001:db8:1:2::3]:":                  "10.0.0.2",
		"2001:db8:1:2::3]":                    "10.0.0.2",
		"203.0.113.7:+80":                     "10.0.0.2",
		":":                                   "10.0.0.2",
		"::":                                  "::/64",
		"fe80::1%" + strings.Repeat("x", 200): "10.0.0.2",
	} {
		wantKey(t, Config{TrustedProxies: prefixes("10.0.0.0/8")}, "10.0.0.2:80", lines(hop), want)
	}
}

// A client in a trusted network can't make a request expensive by a long header.
func TestHopsAreBounded(t *testing.T) {
	cfg := Config{TrustedProxies: prefixes("10.0.0.0/8")}
	longest := "203.0.113.7" + strings.Repeat(",10.0.0.3", 62) + ",10.0.0.1"
	wantKey(t, cfg, "10.0.0.2:80", lines(longest), "203.0.113.7")
	wantKey(t, cfg, "10.0.0.2:80", lines("198.51.100.1", longest), "203.0.113.7")
	wantKey(t, cfg, "10.0.0.2:80", lines("198.51.100.1", longest+",10.0.0.1"), "10.0.0.3")
}

// The number of proxies is enough, if their addresses are unknown.
func TestTrustedHops(t *testing.T) {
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
		t.Run(x.name, func(t *testing.T) { wantKey(t, Config{TrustedHops: x.hops}, "10.0.0.2:80", x.xff, x.want) })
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
			for _, header := range []string{"X-Forwarded-For", "Fly-Client-IP"} {
				wantKey(t, Config{TrustedHops: 1, Header: header}, "10.0.0.2:80", lines(s), want)
			}
		}
	}
}

// A client writes the end of its tunnel itself. A false one gives it neither an exemption nor more
// buckets.
func TestTunnelsDontEndInPrivateNetworks(t *testing.T) {
	for _, network := range prefixes("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16") {
		b := network.Addr().Next().As4()
		for address, want := range map[[16]byte]string{
			{0x20, 2, b[0], b[1], b[2], b[3], 0, 9, 15: 1}:                "2002::/64",
			{0x20, 1, 0, 0, 192, 0, 2, 1, 12: ^b[0], ^b[1], ^b[2], ^b[3]}: "2001::/64",
		} {
			client := netip.AddrFrom16(address)
			if key := Default().Key(client); key != want {
				t.Errorf("%v has the key %s, want %s", client, key, want)
			}
			if (Prefixes{network}).ContainClient(client) {
				t.Errorf("%v counts as a client in %v", client, network)
			}
		}
	}
}

// A translator belongs to the operator, so its clients may be private.
func TestTranslatorsKeepPrivateAddresses(t *testing.T) {
	wantKey(t, Config{TrustedHops: 1}, "10.0.0.2:80", lines("64:ff9b:1::10.0.0.1"), "10.0.0.1")
}
