package grpcmw

import (
	"fmt"
	"net"
	"net/netip"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/shoal-dev/shoal/internal/clientaddr"
)

var errNoAddress = fmt.Errorf("%w: the connection has no IP address", ErrNoKey)

// ClientIP counts by the address of the client: an IPv4 address, or the /64 prefix of an IPv6 address.
//
// The client is the other end of the connection, unless the other end is a trusted proxy. Then the
// addresses in x-forwarded-for are read from right to left, through all lines. The first address that
// is not a trusted proxy is the client. So a client can't choose an address: text that the client sends
// is to the left of its real address. If an address can't be read, the last proxy before counts.
//
// A connection without an IP address, for example over a Unix socket, has no key. If the addresses of
// the proxies are unknown, see [TrustHops] and [TrustHeader].
func ClientIP(trusted ...netip.Prefix) KeyFunc {
	return addressKey("ClientIP", "x-forwarded-for", clientaddr.Config{Proxies: trusted})
}

// TrustHops counts by the address of the client, as [ClientIP] does, behind n proxies whose addresses
// are unknown. Each of them must append to x-forwarded-for. Calls must not reach the server around the
// proxies. If n is too large, a client can choose its address. If n is too small, all clients share the
// bucket of a proxy.
func TrustHops(n int) KeyFunc {
	if n < 1 {
		panic(fmt.Sprintf("grpcmw: TrustHops: %d hops; give at least 1, or use ClientIP() without proxies", n))
	}
	return addressKey("TrustHops", "x-forwarded-for", clientaddr.Config{Hops: n})
}

// TrustHeader counts by the address of the client, as [ClientIP] does, in a header that the platform
// overwrites in every call, such as x-envoy-external-address or cf-connecting-ip. Calls must not reach
// the server around the platform, since a client could write the header.
func TrustHeader(name string) KeyFunc {
	if name == "" {
		panic("grpcmw: TrustHeader needs the name of a header")
	}
	return addressKey("TrustHeader", strings.ToLower(name), clientaddr.Config{Hops: 1, Syntax: clientaddr.SyntaxOf(name)})
}

func addressKey(function, header string, cfg clientaddr.Config) KeyFunc {
	finder, err := clientaddr.New(cfg)
	if err != nil {
		mustBeValid(function, []error{err})
	}
	return func(c *Call) (string, error) {
		address, ok := peerAddress(c)
		if !ok {
			return "", errNoAddress
		}
		return finder.Key(finder.Client(address, metadata.ValueFromIncomingContext(c, header))), nil
	}
}

// peerAddress returns the address of the other end of the connection.
func peerAddress(c *Call) (netip.Addr, bool) {
	p, ok := peer.FromContext(c)
	if !ok || p.Addr == nil {
		return netip.Addr{}, false
	}
	if tcp, ok := p.Addr.(*net.TCPAddr); ok {
		a := tcp.AddrPort().Addr().Unmap().WithZone("")
		return a, a.IsValid()
	}
	return clientaddr.Parse(p.Addr.String())
}
