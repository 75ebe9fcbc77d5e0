package clientaddr

import (
	"fmt"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// arrival is a request as it reaches the service.
type arrival struct {
	peer  string
	lines []string
}

// warningsFor sends each request twice, and returns the warnings with their proxies.
func warningsFor(t *testing.T, cfg Config, requests ...arrival) (warnings []string) {
	t.Helper()
	f, err := New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	var check ProxyCheck
	for _, r := range slices.Concat(requests, requests) {
		if warning, proxy := check.Warning(f.Follow(r.peer, false, r.lines)); warning != "" {
			warnings = append(warnings, about(warning, proxy.String()))
		}
	}
	return warnings
}

func about(warning, proxy string) string { return warning + " proxy=" + proxy }

func TestWarnings(t *testing.T) {
	const proxy = "10.0.0.1"
	var (
		oneHop, twoHops = Config{TrustedHops: 1}, Config{TrustedHops: 2}
		network         = Config{TrustedProxies: prefixes("10.0.0.0/24")}
		via             = func(header ...string) arrival { return arrival{proxy, header} }
		probe           = via()
		tooMany         = about(tooManyHopsWarning, proxy)
	)
	for name, tt := range map[string]struct {
		cfg      Config
		requests []arrival
		want     []string
	}{
		"too many hops":          {twoHops, []arrival{via("203.0.113.7")}, lines(tooMany)},
		"far too many hops":      {Config{TrustedHops: 5}, []arrival{via("2001:db8::7", "10.0.0.9")}, lines(tooMany)},
		"no proxy at all":        {oneHop, []arrival{{"203.0.113.7", nil}}, lines(about(tooManyHopsWarning, "203.0.113.7"))},
		"past the only proxy":    {oneHop, []arrival{via("203.0.113.7"), {"203.0.113.8", nil}}, lines(about(tooManyHopsWarning, "203.0.113.8"))},
		"too few hops":           {oneHop, []arrival{via("203.0.113.7, 10.0.0.9")}, lines(about(untrustedProxyWarning, "10.0.0.9"))},
		"too few hops, by lines": {oneHop, []arrival{via("203.0.113.7", "fd00::9")}, lines(about(untrustedProxyWarning, "fd00::9"))},
		"too few networks":       {network, []arrival{via("203.0.113.7, 172.16.0.9")}, lines(about(untrustedProxyWarning, "172.16.0.9"))},
		"no trust":               {Config{}, []arrival{via("203.0.113.7")}, lines(about(untrustedProxyWarning, proxy))},
		"a test of the header":   {twoHops, []arrival{{"192.0.2.1", lines("203.0.113.7")}}, lines(about(tooManyHopsWarning, "192.0.2.1"))},
		"no header":              {twoHops, []arrival{probe}, lines(about(missingHeaderWarning, proxy))},
		"each kind once": {twoHops, []arrival{probe, via("203.0.113.7"), via("203.0.113.7, 10.0.0.8, 10.0.0.9")},
			lines(about(missingHeaderWarning, proxy), tooMany, about(untrustedProxyWarning, "10.0.0.8"))},

		"a neighbor at the inner proxy": {twoHops, []arrival{via("10.0.0.5")}, nil},
		"an internal client":            {network, []arrival{via("172.16.0.9")}, nil},
		"httptest":                      {oneHop, []arrival{{httptest.NewRequest("GET", "/", nil).RemoteAddr, nil}}, nil},
		"httptest, a second client":     {Config{TrustedHops: 1, Header: "X-Real-IP"}, []arrival{{"192.0.2.2:1234", nil}}, nil},
		"a later probe":                 {twoHops, []arrival{via("203.0.113.7, 10.0.0.9"), probe}, nil},
		"a stranger's forgery":          {network, []arrival{{"203.0.113.7", lines("10.0.0.5")}}, nil},
		"very many trusted proxies":     {network, []arrival{via(strings.Repeat("10.0.0.5,", 2*maxHops) + "10.0.0.5")}, nil},

		"a probe after too many hops": {twoHops, []arrival{via("203.0.113.7"), probe}, lines(tooMany)},
		"a probe after too few hops":  {oneHop, []arrival{via("203.0.113.7, 10.0.0.9"), probe}, lines(about(untrustedProxyWarning, "10.0.0.9"))},
		"a probe after another proxy": {network, []arrival{{"10.0.1.1", lines("203.0.113.7")}, probe}, lines(about(untrustedProxyWarning, "10.0.1.1"))},
	} {
		if got := warningsFor(t, tt.cfg, tt.requests...); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the warnings are %q, want %q", name, got, tt.want)
		}
	}
}

// hops returns the number of proxies in a chain whose header is a list, and otherwise 0.
func (c chain) hops() (n int) {
	f, _ := New(Config{TrustedHops: 1, Header: c.header})
	if f.syntax == nil {
		return 0
	}
	clients := Prefixes(prefixes("203.0.113.7/32", "2001:db8:aa:bb::/64"))
	for rest, more := strings.Join(c.lines, ","), true; more; {
		var element string
		element, rest, more = f.syntax.cut(rest)
		n++
		if a, _ := f.syntax.address(element); clients.Contain(a) {
			break
		}
	}
	return n
}

// No real chain causes a warning under its right setting, even if the client forges the header.
func TestRightSettingsAreSilent(t *testing.T) {
	for _, c := range chains() {
		requests := []arrival{{c.peer, c.lines}}
		for _, forged := range c.forged() {
			requests = append(requests, arrival{c.peer, forged})
		}
		for _, cfg := range []Config{{TrustedProxies: c.trusted, Header: c.header}, {TrustedHops: max(1, c.hops()), Header: c.header}} {
			wantKey(t, cfg, c.peer, c.lines, c.want)
			if got := warningsFor(t, cfg, requests...); got != nil {
				t.Errorf("%s under %+v: the warnings are %q, want none", c.name, cfg, got)
			}
		}
	}
}

// An honest request through a real chain shows that one hop too many or too few is trusted.
func TestWrongHopsCauseAWarning(t *testing.T) {
	for _, tt := range []struct {
		extraHops int
		warning   string
		silent    []string
	}{
		// In these chains the header goes on beyond the client, or can't be read up to it.
		{+1, tooManyHopsWarning, []string{
			"a company's Squid, then ours", "a company's Squid that tells nothing, then ours",
			"a carrier's NAT with our own addresses inside", "RFC 7239, one proxy hides",
		}},
		// In these chains the missing proxy has a public address, or hides it.
		{-1, untrustedProxyWarning, []string{
			"CloudFront, ALB", "Cloudflare, X-Forwarded-For", "Fastly, then ALB", "Google's balancer", "Google's balancer, IPv6",
			"RFC 7239, 4", "RFC 7239, one proxy hides",
		}},
	} {
		for _, c := range chains() {
			if c.hops() == 0 {
				continue
			}
			cfg := Config{TrustedHops: c.hops() + tt.extraHops, Header: c.header}
			if cfg.TrustedHops == 0 { // a header needs some trust, so trust a network without proxies
				cfg.TrustedProxies = prefixes("192.0.2.0/24")
			}
			got := warningsFor(t, cfg, arrival{c.peer, c.lines})
			hasWarned := len(got) == 1 && strings.HasPrefix(got[0], tt.warning)
			if isSilent := slices.Contains(tt.silent, c.name); isSilent && got != nil || !isSilent && !hasWarned {
				t.Errorf("%s with %d hops: the warnings are %q; want silence: %t", c.name, cfg.TrustedHops, got, isSilent)
			}
		}
	}
}

// middlebox is something between the clients and the service, which connects from its own address.
type middlebox struct {
	address netip.Addr
	appends bool // it is an HTTP proxy, and not a TCP load balancer, NAT or the sidecar of a mesh
}

func (b middlebox) String() string { return fmt.Sprintf("%v (appends: %t)", b.address, b.appends) }

// route is the way of a request, from the client to the service.
type route []middlebox

func (r route) send(client string, forged ...string) arrival {
	a := arrival{client, forged}
	for _, box := range r {
		if box.appends {
			a.lines = append(slices.Clip(a.lines), a.peer)
		}
		a.peer = box.address.String()
	}
	return a
}

func (r route) proxies() (networks []netip.Prefix) {
	for _, box := range r {
		if box.appends {
			networks = append(networks, netip.PrefixFrom(box.address, 32))
		}
	}
	return networks
}

// site has a route for most of its clients. Others may skip a part of it.
type site struct {
	main, shortcut route
	needsShortcut  bool // the shortcut is for honest clients, like the gRPC port beside a gateway
}

// sites returns all sites with up to three middleboxes.
func sites() (all []site) {
	routes := []route{nil}
	for i := 0; len(routes[i]) < 3; i++ {
		n := byte(len(routes[i]) + 1)
		internal, public := netip.AddrFrom4([4]byte{10, 0, n, 1}), netip.AddrFrom4([4]byte{198, 51, 100, n})
		for _, box := range []middlebox{{internal, true}, {internal, false}, {public, true}} {
			routes = append(routes, append(slices.Clip(routes[i]), box))
		}
	}
	for _, main := range routes {
		all = append(all, site{main: main, shortcut: main})
		for i := range main {
			shortcut := slices.Delete(slices.Clone(main), i, i+1)
			all = append(all, site{main, shortcut, false}, site{main, shortcut, true})
		}
	}
	return all
}

const forgery = "192.0.2.66"

// traffic returns honest and forged requests on both routes.
func (s site) traffic() (requests []arrival) {
	for _, r := range []route{s.main, s.shortcut} {
		requests = append(requests, r.send("203.0.113.7"), r.send("203.0.113.7", strings.Repeat(forgery+",", 4)+forgery))
	}
	return requests
}

func (s site) isForgeable(t *testing.T, cfg Config) bool {
	return slices.ContainsFunc(s.traffic(), func(r arrival) bool { return find(t, cfg, r.peer, r.lines...) == forgery })
}

func (s site) separatesClients(t *testing.T, cfg Config) bool {
	r := s.main.send("203.0.113.7")
	return find(t, cfg, r.peer, r.lines...) == "203.0.113.7"
}

// remedy is a site and its setting after an operator has followed a warning.
type remedy struct {
	site
	cfg Config
}

// remedies returns all ways to follow a warning to the letter. The operator knows the site, but
// observes only the conditions that the warning names.
func (s site) remedies(warning string) (all []remedy) {
	says := func(phrase string) bool { return strings.Contains(warning, phrase) }
	proxies := s.main.proxies()
	if !says("proxies that append to the header") {
		proxies = nil
		for _, box := range s.main {
			proxies = append(proxies, netip.PrefixFrom(box.address, 32))
		}
	}
	byNetworks, byNumber := Config{TrustedProxies: proxies}, Config{TrustedHops: len(proxies)}
	isBypassed := len(s.shortcut.proxies()) < len(s.main.proxies())
	switch {
	case says("isn't trusted") && isBypassed && says("if every request passes all of them"):
		return []remedy{{s, byNetworks}}
	case says("isn't trusted"):
		return []remedy{{s, byNetworks}, {s, byNumber}}
	case s.needsShortcut && says("if some clients must"):
		return []remedy{{s, byNetworks}}
	case !s.needsShortcut && says("let no client bypass"):
		return []remedy{{site{main: s.main, shortcut: s.main}, byNumber}}
	}
	return []remedy{{s, byNumber}}
}

// Whoever has provoked a warning about the number of proxies, no client can choose its address once
// the operator has followed it. And clients that had their own buckets keep them.
func TestFollowingAWarningOpensNoHole(t *testing.T) {
	followed := map[string]int{}
	for _, s := range sites() {
		for hops := range 5 {
			cfg := Config{TrustedHops: hops}
			for _, warning := range warningsFor(t, cfg, s.traffic()...) {
				if strings.HasPrefix(warning, missingHeaderWarning) {
					continue
				}
				followed[warning[:20]]++
				for _, r := range s.remedies(warning) {
					story := fmt.Sprintf("%v with the shortcut %v and %d hops warns %q; under %+v", s.main, s.shortcut, hops, warning, r.cfg)
					if r.isForgeable(t, r.cfg) {
						t.Fatalf("%s, a client can choose its address", story)
					}
					wasRight := s.separatesClients(t, cfg) && !s.isForgeable(t, cfg)
					if wasRight && !r.separatesClients(t, r.cfg) {
						t.Fatalf("%s, all clients share a bucket", story)
					}
				}
			}
		}
	}
	if len(followed) != 2 {
		t.Errorf("the operator has followed %v, want both warnings", followed)
	}
}
