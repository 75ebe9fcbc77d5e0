package clientaddr

import (
	"net/netip"
	"testing"
)

// An operator names a client by any address of it, or by the key that a page has shown.
func TestKeyOfText(t *testing.T) {
	for text, want := range map[string]string{
		"192.0.2.7":              "192.0.2.7",
		"192.0.2.7:443":          "192.0.2.7",
		"2001:db8::7":            "2001:db8::/64",
		"fe80::1%br-0_a.1":       "fe80::/64",
		"fe80::1%eth0:443":       "fe80::/64",
		"2001:db8::/64":          "2001:db8::/64",
		"64:ff9b:1::192.0.2.7":   "192.0.2.7", // RFC 6052, section 2.2: a prefix of 96 bits
		"64:ff9b:1:0:c0:2:700:0": "192.0.2.7", // 64 bits
		"64:ff9b:1:c0:0:207::":   "192.0.2.7", // 56 bits
		"64:ff9b:1:c000:2:700::": "192.0.2.7", // 48 bits
		"2001:db8::/48":          "",          // many keys
		"192.0.2.0/24":           "",
		"ann":                    "",
	} {
		key, ok := Default().KeyOfText(text)
		if ok != (want != "") || ok && key != want {
			t.Errorf("%s has the key %q, %v; want %q", text, key, ok, want)
		}
	}
}

// Anybody can make a tunnel's address with the address of a proxy in it.
func TestOnlyClientsAreFoundByEmbeddedAddresses(t *testing.T) {
	networks, tunnel := NewPrefixes(prefixes("203.0.113.0/24")), netip.MustParseAddr("2002:cb00:7107::")
	if !networks.ContainClient(tunnel) {
		t.Errorf("the client %v is not in %v", tunnel, networks)
	}
	f, err := New(Config{TrustedProxies: networks})
	if err != nil {
		t.Fatal(err)
	}
	if f.trustsHop(tunnel, 0) {
		t.Errorf("the proxy %v is trusted", tunnel)
	}
}

// A framework may pass on a forged address together with the one that a proxy has appended. Such a
// list is no address, however the forger opens a zone, a bracket or a port.
func TestNoAddressHidesAList(t *testing.T) {
	var texts []string
	for _, forged := range []string{"192.0.2.7", "::ffff:192.0.2.7", "2001:db8::7", "[2001:db8::7", "[2001:db8::7]", "[::ffff:192.0.2.7"} {
		for _, opener := range []string{"", "%", `%"`, "%eth0", "%eth0]", "%eth0]:80", "%25", ":", ":80", ":80%", ":_a", "/64", "%/64"} {
			for _, separator := range []string{",", ", ", " ", "\t", "\n", ";", "|", "/", `"`} {
				for _, real := range []string{"203.0.113.9", "203.0.113.9:80", "2001:db8:9::1", "[2001:db8:9::1]", "[2001:db8:9::1]:80"} {
					texts = append(texts, forged+opener+separator+real)
				}
			}
		}
	}
	for _, text := range texts {
		if key, ok := Default().KeyOfText(text); ok {
			t.Errorf("KeyOfText(%q) = %q, true; want false", text, key)
		}
		wantKey(t, Config{TrustedHops: 1, Header: "X-Real-IP"}, "10.0.0.2:80", lines(text), "10.0.0.2")
	}
}

// The zone of a connection is the name of a network interface, which may be any text on Windows.
func TestZonesOfConnections(t *testing.T) {
	for _, zone := range []string{"eth0.100", "12", "Ethernet 2", "vEthernet (WSL)", "Подключение"} {
		wantKey(t, Config{}, "[fe80::1%"+zone+"]:4711", nil, "fe80::/64")
	}
}
