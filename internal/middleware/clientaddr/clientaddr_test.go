package clientaddr

import (
	"net/netip"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestClient(t *testing.T) {
	var (
		none       []netip.Prefix
		nginx      = prefixes("127.0.0.1/32", "::1/128") // nginx is on the same host
		ten        = prefixes("10.0.0.0/8")
		alb        = prefixes("10.0.0.0/16", "fd00:ec2::/56")
		cloudflare = prefixes("10.0.0.0/16", "173.245.48.0/20", "2400:cb00::/32") // with an ALB behind Cloudflare
	)
	for _, c := range []struct {
		name      string
		trusted   []netip.Prefix
		peer      string
		forwarded []string
		want      string
	}{
		{"IPv4", none, "203.0.113.7:4711", nil, "203.0.113.7"},
		{"IPv6", none, "[2001:db8:1:2:3:4:5:6]:4711", nil, "2001:db8:1:2::/64"},
		{"IPv6, another host of the same customer", none, "[2001:db8:1:2:ffff::]:4711", nil, "2001:db8:1:2::/64"},
		{"IPv6, the next customer", none, "[2001:db8:1:3::]:4711", nil, "2001:db8:1:3::/64"},
		{"a zone", none, "[fe80::1%eth0]:4711", nil, "fe80::/64"},
		{"a mapped address", none, "[::ffff:203.0.113.7]:4711", nil, "203.0.113.7"},
		{"a mapped address, in hexadecimal", none, "[::ffff:cb00:7107]:4711", nil, "203.0.113.7"},
		{"loopback", none, "[::1]:4711", nil, "::/64"},
		{"no proxies, so no header", none, "203.0.113.7:4711", lines("198.51.100.1"), "203.0.113.7"},

		{"nginx", nginx, "127.0.0.1:50000", lines("203.0.113.7"), "203.0.113.7"},
		{"nginx, IPv6", nginx, "[::1]:50000", lines("2001:db8:1:2:3::4"), "2001:db8:1:2::/64"},
		{"nginx, forged", nginx, "127.0.0.1:50000", lines("198.51.100.1, 203.0.113.7"), "203.0.113.7"},
		{"nginx, forged its own", nginx, "127.0.0.1:50000", lines("127.0.0.1, 203.0.113.7"), "203.0.113.7"},
		{"nginx, forged at length", nginx, "127.0.0.1:50000", lines(strings.Repeat("127.0.0.1,", 1000) + "203.0.113.7"), "203.0.113.7"},
		{"nginx without the header", nginx, "127.0.0.1:50000", nil, "127.0.0.1"},
		{"past nginx", nginx, "203.0.113.9:4711", lines("127.0.0.1, 203.0.113.7"), "203.0.113.9"},

		{"two proxies", ten, "10.0.0.2:80", lines("203.0.113.7, 10.0.0.1"), "203.0.113.7"},
		{"two proxies, forged", ten, "10.0.0.2:80", lines("198.51.100.1, 203.0.113.7, 10.0.0.1"), "203.0.113.7"},
		{"two proxies, forged proxies", ten, "10.0.0.2:80", lines("198.51.100.1, 10.0.0.9, 203.0.113.7, 10.0.0.1"), "203.0.113.7"},
		{"two proxies and a stranger's", ten, "10.0.0.2:80", lines("198.51.100.1, 192.0.2.9, 10.0.0.1"), "192.0.2.9"},
		{"all trusted", ten, "10.0.0.2:80", lines("10.1.1.1, 10.0.0.1"), "10.1.1.1"},

		{"ALB", alb, "10.0.7.9:33210", lines("203.0.113.7"), "203.0.113.7"},
		{"ALB that keeps ports", alb, "10.0.7.9:33210", lines("203.0.113.7:51515"), "203.0.113.7"},
		{"ALB, IPv6", alb, "[fd00:ec2::9]:33210", lines("2001:db8:aa:bb::1"), "2001:db8:aa:bb::/64"},
		{"ALB that keeps ports, IPv6", alb, "10.0.7.9:33210", lines("[2001:db8:aa:bb::1]:51515"), "2001:db8:aa:bb::/64"},
		{"ALB, forged with ports", alb, "10.0.7.9:33210", lines("10.0.0.1:1, 203.0.113.7:51515"), "203.0.113.7"},

		{"Cloudflare, ALB", cloudflare, "10.0.7.9:33210", lines("203.0.113.7, 173.245.48.10"), "203.0.113.7"},
		{"Cloudflare's IPv6, ALB", cloudflare, "10.0.7.9:33210", lines("203.0.113.7, 2400:cb00:1::5"), "203.0.113.7"},
		{"Cloudflare, ALB, forged", cloudflare, "10.0.7.9:33210", lines("198.51.100.1, 203.0.113.7, 173.245.48.10"), "203.0.113.7"},
		{"round Cloudflare, forged", cloudflare, "10.0.7.9:33210", lines("198.51.100.1, 173.245.48.10, 203.0.113.66"), "203.0.113.66"},

		{"a line for each proxy", ten, "10.0.0.2:80", lines("203.0.113.7", "10.0.0.1"), "203.0.113.7"},
		{"a line for each, forged", ten, "10.0.0.2:80", lines("198.51.100.1", "203.0.113.7", "10.0.0.1"), "203.0.113.7"},
		{"lines and commas", ten, "10.0.0.2:80", lines("198.51.100.1, 203.0.113.7,10.0.0.3", "10.0.0.4 ,10.0.0.1"), "203.0.113.7"},
		{"an empty line of the client's", ten, "10.0.0.2:80", lines("", "203.0.113.7"), "203.0.113.7"},
		{"an empty line at the end", ten, "10.0.0.2:80", lines("203.0.113.7", ""), "10.0.0.2"},
		{"an empty line between", ten, "10.0.0.2:80", lines("203.0.113.7", "", "10.0.0.1"), "10.0.0.1"},

		{"no spaces", ten, "10.0.0.2:80", lines("198.51.100.1,203.0.113.7,10.0.0.1"), "203.0.113.7"},
		{"many spaces", ten, "10.0.0.2:80", lines("\t 198.51.100.1\t , \t203.0.113.7  ,\t10.0.0.1 \t"), "203.0.113.7"},
		{"spaces alone", ten, "10.0.0.2:80", lines(" \t "), "10.0.0.2"},
		{"empty element last", ten, "10.0.0.2:80", lines("203.0.113.7,"), "10.0.0.2"},
		{"empty element between", ten, "10.0.0.2:80", lines("203.0.113.7,,10.0.0.1"), "10.0.0.1"},
		{"empty element first", ten, "10.0.0.2:80", lines(", 203.0.113.7"), "203.0.113.7"},
		{"empty element first, all trusted", ten, "10.0.0.2:80", lines(", 10.0.0.1"), "10.0.0.1"},
		{"nothing but commas", ten, "10.0.0.2:80", lines(",,,"), "10.0.0.2"},

		{"unknown", ten, "10.0.0.2:80", lines("203.0.113.7, unknown"), "10.0.0.2"},
		{"unknown further out", ten, "10.0.0.2:80", lines("203.0.113.7, unknown, 10.0.0.1"), "10.0.0.1"},
		{"garbage left of the client", ten, "10.0.0.2:80", lines("<script>, 203.0.113.7"), "203.0.113.7"},
		{"obfuscated", ten, "10.0.0.2:80", lines("_hidden"), "10.0.0.2"},
		{"a name", ten, "10.0.0.2:80", lines("localhost"), "10.0.0.2"},
		{"nginx behind a unix socket", ten, "10.0.0.2:80", lines("203.0.113.7, unix:"), "10.0.0.2"},
		{"octal", ten, "10.0.0.2:80", lines("0203.0.113.7"), "10.0.0.2"},
		{"short", ten, "10.0.0.2:80", lines("203.7"), "10.0.0.2"},
		{"a prefix", ten, "10.0.0.2:80", lines("203.0.113.0/24"), "10.0.0.2"},
		{"a named port", ten, "10.0.0.2:80", lines("203.0.113.7:http"), "10.0.0.2"},
		{"a port too large", ten, "10.0.0.2:80", lines("203.0.113.7:65536"), "10.0.0.2"},
		{"RFC 7239's form", ten, "10.0.0.2:80", lines(`for="203.0.113.7"`), "10.0.0.2"},
		{"separated by semicolons", ten, "10.0.0.2:80", lines("203.0.113.7; 10.0.0.1"), "10.0.0.2"},
		{"control characters", ten, "10.0.0.2:80", lines("203.0.113.7\x00"), "10.0.0.2"},

		{"brackets", ten, "10.0.0.2:80", lines("[2001:db8:1:2::3]"), "2001:db8:1:2::/64"},
		{"a hop with a zone", ten, "10.0.0.2:80", lines("fe80::1%eth0"), "fe80::/64"},
		{"a hop with zone and port", ten, "10.0.0.2:80", lines("[fe80::1%eth0]:80"), "fe80::/64"},
		{"a mapped hop", ten, "10.0.0.2:80", lines("::ffff:203.0.113.7"), "203.0.113.7"},
		{"a mapped hop with a port", ten, "10.0.0.2:80", lines("[::ffff:203.0.113.7]:80"), "203.0.113.7"},
		{"a mapped proxy", ten, "[::ffff:10.0.0.2]:80", lines("203.0.113.7, ::ffff:10.0.0.1"), "203.0.113.7"},
		{"a proxy with a zone", prefixes("fe80::/10"), "[fe80::2%eth0]:80", lines("203.0.113.7, fe80::1%eth1"), "203.0.113.7"},
		{"a mapped prefix", prefixes("::ffff:10.0.0.0/104"), "10.255.0.2:80", lines("203.0.113.7, 10.0.0.1"), "203.0.113.7"},
		{"a mapped prefix does not grow", prefixes("::ffff:10.0.0.0/104"), "11.0.0.2:80", lines("203.0.113.7"), "11.0.0.2"},
		{"a prefix of more than the mapped addresses, IPv6", prefixes("::ffff:0:0/80"), "[::1]:80", lines("203.0.113.7"), "203.0.113.7"},
		{"a prefix with the host's bits", prefixes("10.9.9.9/8"), "10.0.0.2:80", lines("203.0.113.7"), "203.0.113.7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			wantKey(t, Config{TrustedProxies: c.trusted}, c.peer, c.forwarded, c.want)
		})
	}
}

func TestConnectionWithoutAnAddress(t *testing.T) {
	for _, peer := range []string{"", "@", "/run/app.sock", "localhost:80", "pipe", ":80", "203.0.113.7:"} {
		for _, cfg := range []Config{{}, {TrustedProxies: prefixes("0.0.0.0/1", "::/1")}, {TrustedHops: 1}, {TrustUnix: true}} {
			wantKey(t, cfg, peer, lines("203.0.113.7"), "")
		}
	}
}

// Over a Unix socket only the header has an address, and only if the socket is trusted.
func TestUnixSocket(t *testing.T) {
	for _, x := range []struct {
		isTrusted bool
		lines     []string
		want      string
	}{
		{true, lines("203.0.113.7"), "203.0.113.7"},
		{true, lines("198.51.100.1, 203.0.113.7, 10.0.0.1"), "203.0.113.7"},
		{true, nil, ""},
		{false, lines("203.0.113.7"), ""},
	} {
		f, _ := New(Config{TrustUnix: x.isTrusted, TrustedProxies: prefixes("10.0.0.0/8")})
		client := f.Follow("@", true, x.lines).Client
		if ok := client.IsValid(); ok != (x.want != "") || ok && client.String() != x.want {
			t.Errorf("%+v: Follow() finds %v, want %q", x, client, x.want)
		}
	}
}

// checkChain checks X-Forwarded-For on a connection from peer. The client has sent text in the
// header. A trusted proxy has appended the address real.
func checkChain(t tester, peer, real netip.Addr, text string) {
	t.Helper()
	remote := netip.AddrPortFrom(peer, 4711).String()
	ask := func(forwarded ...string) string {
		return find(t, Config{TrustedProxies: trusted()}, remote, forwarded...)
	}
	if got := ask(); got != keyOf(peer) {
		t.Fatalf("%s without a header: got %q, want %q", remote, got, keyOf(peer))
	}
	free := ask(text, text+","+text)
	if _, err := netip.ParseAddr(free); err != nil {
		if p, err := netip.ParsePrefix(free); err != nil || p.Bits() != 64 || p != p.Masked() {
			t.Fatalf("find(%s, %q) = %q, want an address or a /64 prefix", remote, text, free)
		}
	}
	if !isTrusted(peer) {
		if free != keyOf(peer) {
			t.Fatalf("find(%s, %q) = %q, want %q", remote, text, free, keyOf(peer))
		}
		return
	}
	if isTrusted(real) {
		return
	}
	spellings := []string{real.String(), netip.AddrPortFrom(real, 4711).String()}
	if real.Is6() {
		spellings = append(spellings, "["+real.String()+"]")
	}
	proxies := "10.1.2.3, fd00::1,192.0.2.1:80"
	for _, s := range spellings {
		for _, forwarded := range [][]string{{text + ", " + s}, {text + "," + s}, {text, s}, {text + ", " + s + ", " + proxies}, {text, s, proxies}} {
			if got := ask(forwarded...); got != keyOf(real) {
				t.Fatalf("find(%s, %q) = %q, want %q", remote, forwarded, got, keyOf(real))
			}
		}
	}
}

func FuzzClientIP(f *testing.F) {
	for _, text := range []string{
		"", "203.0.113.7", "198.51.100.1, 203.0.113.7", "10.0.0.1, 10.0.0.2", "fd00::1, fd00::2", "unknown", ",", ", ,", "[::1]:80", "[", "]", "[]", "%",
		"fe80::1%eth0", "::ffff:10.0.0.1", "[::ffff:10.0.0.1%x]:1", "192.0.2.1:80", " \t", "\x00", "é", strings.Repeat("10.0.0.1,", 50),
	} {
		for _, peer := range []string{"203.0.113.7", "2001:db8::1", "10.0.0.1", "fd00::1", "::ffff:192.0.2.1", "192.0.2.2"} {
			f.Add(netip.MustParseAddr(peer).AsSlice(), netip.MustParseAddr("198.51.100.77").AsSlice(), text)
			f.Add(netip.MustParseAddr(peer).AsSlice(), netip.MustParseAddr("2001:db8:1:2:3:4:5:6").AsSlice(), text)
		}
	}
	f.Fuzz(func(t *testing.T, peer, real []byte, text string) {
		p, ok1 := netip.AddrFromSlice(peer)
		c, ok2 := netip.AddrFromSlice(real)
		if ok1 && ok2 && !isTunnel(p) && !isTunnel(c) {
			checkChain(t, p, c, text)
		}
		if client, ok := Parse(text); ok != client.IsValid() {
			t.Fatalf("Parse(%q) = %v, %t; want true exactly for a valid address", text, client, ok)
		}
	})
}

// TestChains checks random headers that are similar to real headers.
func TestChains(t *testing.T) {
	address := rapid.Custom(func(t *rapid.T) netip.Addr {
		b := rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "bytes")
		v4 := netip.AddrFrom4([4]byte(b))
		return rapid.SampledFrom([]netip.Addr{
			v4, netip.AddrFrom16(v4.As16()), netip.AddrFrom16([16]byte(b)), netip.AddrFrom16([16]byte(b)).WithZone("eth0"),
			netip.AddrFrom4([4]byte{10, b[0], b[1], b[2]}), netip.AddrFrom16([16]byte{0xfd, b[0], 15: b[1]}),
			netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2"),
		}).Draw(t, "address")
	})
	element := rapid.OneOf(
		rapid.Custom(func(t *rapid.T) string { return address.Draw(t, "hop").String() }),
		rapid.Custom(func(t *rapid.T) string { return netip.AddrPortFrom(address.Draw(t, "hop"), 80).String() }),
		rapid.SampledFrom([]string{"", "unknown", "_x", "[", "]", ":", "::", "%", "1.2.3", `"`, "10.0.0.1]"}),
		rapid.String(),
	)
	rapid.Check(t, func(t *rapid.T) {
		elements := rapid.SliceOfN(element, 0, 6).Draw(t, "elements")
		separator := rapid.SampledFrom([]string{",", ", ", " , ", ",\t", ";"}).Draw(t, "separator")
		checkChain(t, address.Draw(t, "peer"), address.Draw(t, "real"), strings.Join(elements, separator))
	})
}

func TestConfigFaults(t *testing.T) {
	ten := prefixes("10.0.0.0/8")
	for _, c := range []struct {
		cfg  Config
		want []string // nil if there is no fault
	}{
		{Config{}, nil},
		{Config{TrustedProxies: ten, Header: "cf-connecting-ip", PrefixV4: 1, PrefixV6: 1}, nil},
		{Config{TrustUnix: true, Header: "Forwarded", PrefixV4: 32, PrefixV6: 128}, nil},
		{Config{TrustedProxies: append(ten, netip.Prefix{})}, []string{"TrustedProxies[1] is not a valid prefix"}},
		{Config{TrustedProxies: prefixes("0.0.0.0/0", "::/0", "::ffff:0:0/96")}, []string{"[0], 0.0.0.0/0, trusts every client", "[1], ::/0, trusts every client", "[2], ::ffff:0.0.0.0/96, trusts every client"}},
		{Config{Header: "Forwarded"}, []string{`Header "Forwarded" is never used`}},
		{Config{TrustedHops: 65, TrustedProxies: ten}, []string{"TrustedHops 65", "remove one"}},
		{Config{PrefixV4: 33, PrefixV6: 129}, []string{"PrefixV4 33", "PrefixV6 129"}},
		{Config{PrefixV4: -1, PrefixV6: -1, Header: "\n"}, []string{"PrefixV4 -1", "PrefixV6 -1", "is never used"}},
	} {
		_, err := New(c.cfg)
		if (err != nil) != (c.want != nil) {
			t.Errorf("New(%+v) = %v, want the errors %q", c.cfg, err, c.want)
		}
		for _, want := range c.want {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("New(%+v) = %v, want an error with %q", c.cfg, err, want)
			}
		}
		if err != nil && strings.Count(err.Error(), "\n") < len(c.want)-1 {
			t.Errorf("New(%+v) = %v, want at least %d lines", c.cfg, err, len(c.want))
		}
	}
}

func TestPrefixLengths(t *testing.T) {
	for _, c := range []struct {
		v4, v6       int
		want4, want6 string
	}{
		{0, 0, "203.0.113.7", "2001:db8:1:2::/64"},
		{32, 128, "203.0.113.7", "2001:db8:1:2:3:4:5:6"},
		{24, 56, "203.0.113.0/24", "2001:db8:1::/56"},
		{1, 1, "128.0.0.0/1", "::/1"},
	} {
		for peer, want := range map[string]string{
			"203.0.113.7:1": c.want4, "[::ffff:203.0.113.7]:1": c.want4, "203.0.113.7": c.want4,
			"[2001:db8:1:2:3:4:5:6]:1": c.want6, "[2001:db8:1:2:3:4:5:6%eth0]:1": c.want6,
		} {
			wantKey(t, Config{PrefixV4: c.v4, PrefixV6: c.v6}, peer, nil, want)
		}
	}
}

// A header such as X-Real-IP has the address of the client, or else the proxy counts.
func TestNamedHeader(t *testing.T) {
	const proxy = "10.0.0.2"
	cfg := Config{TrustedProxies: prefixes("10.0.0.0/8"), Header: "x-real-ip"}
	for _, c := range []struct {
		values []string
		want   string
	}{
		{lines("203.0.113.7"), "203.0.113.7"},
		{lines(" [2001:db8:1:2::3]:80\t"), "2001:db8:1:2::/64"},
		{lines("10.9.9.9"), "10.9.9.9"}, // a trusted address can be the client, too
		{nil, proxy},
		{lines(""), proxy},
		{lines("203.0.113.7", "203.0.113.7"), proxy},
		{lines("203.0.113.7, 203.0.113.8"), proxy},
		{lines("unknown"), proxy},
	} {
		wantKey(t, cfg, proxy+":1", c.values, c.want)
		wantKey(t, cfg, "192.0.2.66:1", c.values, "192.0.2.66")
	}
}
