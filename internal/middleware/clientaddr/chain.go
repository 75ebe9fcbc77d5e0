package clientaddr

import (
	"net/netip"
	"slices"
)

// maxHops is the largest number of proxies in a chain. Real chains are shorter. The bound limits
// the work for a header with many trusted addresses.
const maxHops = 64

// testNetwork contains 192.0.2.1, the remote address of package httptest's requests. No real peer is in that
// network (RFC 5737).
var testNetwork = netip.MustParsePrefix("192.0.2.0/24")

// Chain is what a Finder has learned about the proxies that a request has passed. The zero value
// stands for a request without an address.
type Chain struct {
	// Client is the first untrusted address, going backwards from the connection's peer through the header.
	// If there is none, Client is the last address that could be read. It is zero if the request has no
	// address.
	Client netip.Addr

	peer netip.Addr // the other end of the connection; zero on a Unix socket
	kind chainKind
}

// chainKind says how the header of a request fits the trusted proxies.
type chainKind int

const (
	direct    chainKind = iota // the peer isn't a proxy
	proxied                    // a trusted proxy has written Client into the header
	unnamed                    // the peer is trusted, but the header has no address from it
	tooShort                   // a client on the internet has passed fewer proxies than TrustedHops
	untrusted                  // the header has further addresses, but they come from Client, which isn't trusted
)

// Follow finds the client of a request. remote is the connection's remote address, and lines holds
// the values of the proxy header.
func (f *Finder) Follow(remote string, overUnix bool, lines []string) Chain {
	return f.FollowAddr(parsePeer(remote), overUnix, lines)
}

// FollowAddr is like Follow, for a remote address that needs no parsing. peer is zero if the
// connection has no IP address.
func (f *Finder) FollowAddr(peer netip.Addr, overUnix bool, lines []string) Chain {
	peer = peer.Unmap().WithZone("")
	isTrustedSocket := overUnix && f.cfg.TrustUnix
	if !peer.IsValid() && !isTrustedSocket {
		return Chain{}
	}
	client, kind := f.read(peer, lines)
	return Chain{Client: client, peer: peer, kind: kind}
}

// RemedyForNoClient says what to change if a Chain has no Client.
func (f *Finder) RemedyForNoClient(overUnix bool) string {
	switch {
	case !overUnix:
		return "in place of an in-memory listener such as bufconn, listen on 127.0.0.1"
	case !f.cfg.TrustUnix:
		return "for a proxy on a Unix socket, set TrustUnix in NewAddress"
	}
	return "the proxy on the Unix socket names no client, so let it write " + f.header
}

// read reads the header that peer has sent, if peer is trusted.
func (f *Finder) read(peer netip.Addr, lines []string) (client netip.Addr, kind chainKind) {
	isTrusted := f.trustsHop(peer, 0)
	switch {
	case !isTrusted && len(lines) == 0:
		return peer, direct
	case len(lines) == 0 && testNetwork.Contains(peer): // a user's test has no proxy, and needs no warning
		return peer, direct
	case !isTrusted:
		return peer, untrusted
	case f.syntax != nil:
		return f.readList(peer, lines)
	case len(lines) == 1:
		if client, ok := parseAddress(trim(lines[0]), isPort); ok {
			return client, proxied
		}
	}
	return peer, unnamed
}

// readList reads a header to which each proxy appends. It goes from right to left, for as long as
// it finds trusted proxies.
func (f *Finder) readList(peer netip.Addr, lines []string) (client netip.Addr, kind chainKind) {
	client, kind = peer, unnamed
	hop := 0
	for _, rest := range slices.Backward(lines) {
		for more := true; more; hop++ {
			if !f.trustsHop(client, hop) {
				return client, untrusted
			}
			var element string
			element, rest, more = f.syntax.cut(rest)
			next, ok := f.syntax.address(element)
			if !ok || hop == maxHops {
				return client, kind
			}
			client, kind = next, proxied
		}
	}
	// Report too few proxies only for a public client. A health check or another internal service may skip
	// proxies in a correct setup, but usually has a private address.
	if hop < f.cfg.TrustedHops && isPublic(client) {
		return client, tooShort
	}
	return client, kind
}

// trustsHop reports whether the proxy at the given position in the chain is trusted. Hop 0 is the
// direct peer. A zero address stands for a trusted proxy on a Unix socket.
func (f *Finder) trustsHop(proxy netip.Addr, hop int) bool {
	return hop < f.cfg.TrustedHops || !proxy.IsValid() || f.proxies.Contain(proxy)
}
