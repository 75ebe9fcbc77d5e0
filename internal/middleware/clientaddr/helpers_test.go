package clientaddr

import (
	"net/netip"
	"slices"
	"testing"
)

func prefixes(texts ...string) []netip.Prefix {
	list := make([]netip.Prefix, len(texts))
	for i, s := range texts {
		list[i] = netip.MustParsePrefix(s)
	}
	return list
}

func lines(values ...string) []string { return values }

// trusted returns the proxies for the random tests.
func trusted() []netip.Prefix { return prefixes("10.0.0.0/8", "fd00::/8", "192.0.2.1/32") }

func isTrusted(a netip.Addr) bool {
	for _, p := range trusted() {
		if p.Contains(a.Unmap().WithZone("")) {
			return true
		}
	}
	return false
}

// keyOf computes the key of an address from its bytes.
func keyOf(a netip.Addr) string {
	a = a.Unmap()
	if a.Is4() {
		return netip.AddrFrom4(a.As4()).String()
	}
	b := a.As16()
	switch { // a translator or a tunnel has written an IPv4 address into it
	case string(b[:12]) == "\x00\x64\xff\x9b\x00\x00\x00\x00\x00\x00\x00\x00":
		return netip.AddrFrom4([4]byte(b[12:])).String()
	case string(b[:2]) == "\x20\x02":
		return netip.AddrFrom4([4]byte(b[2:6])).String()
	case string(b[:4]) == "\x20\x01\x00\x00":
		return netip.AddrFrom4([4]byte{^b[12], ^b[13], ^b[14], ^b[15]}).String()
	}
	clear(b[8:])
	return netip.AddrFrom16(b).String() + "/64"
}

// isTunnel reports whether an IPv6 address contains the IPv4 address of the client.
// TestSpellingsOfAClient has such addresses.
func isTunnel(a netip.Addr) bool {
	return slices.ContainsFunc([]string{"64:ff9b::/96", "2002::/16", "2001::/32"}, func(prefix string) bool {
		return netip.MustParsePrefix(prefix).Contains(a)
	})
}

// tester is implemented by *testing.T and *rapid.T.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
}

// find returns the key of a connection from peer with the lines of the header, or "".
func find(t tester, cfg Config, peer string, lines ...string) string {
	t.Helper()
	f, err := New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	client := f.Follow(peer, false, lines).Client
	if !client.IsValid() {
		return ""
	}
	return f.Key(client)
}

func wantKey(t *testing.T, cfg Config, peer string, lines []string, want string) {
	t.Helper()
	if got := find(t, cfg, peer, lines...); got != want {
		t.Errorf("find(%s, %q) = %q, want %q", peer, lines, got, want)
	}
}
