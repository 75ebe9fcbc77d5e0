package grpcmw

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/shoal-dev/shoal/internal/clientaddr"
	"github.com/shoal-dev/shoal/internal/middleware"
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
func ClientIP(trusted ...netip.Prefix) Key {
	return mustAddress("ClientIP", AddressConfig{TrustedProxies: trusted})
}

// TrustHops counts by the address of the client, as [ClientIP] does, behind n proxies whose addresses
// are unknown. Each of them must append to x-forwarded-for. Calls must not reach the server around the
// proxies. If n is too large, a client can choose its address. If n is too small, all clients share the
// bucket of a proxy.
func TrustHops(n int) Key {
	if n < 1 {
		panic(fmt.Sprintf("grpcmw: TrustHops: %d hops; give at least 1, or use ClientIP() without proxies", n))
	}
	return mustAddress("TrustHops", AddressConfig{TrustedHops: n})
}

// TrustHeader counts by the address of the client, as [ClientIP] does, in a header that the platform
// overwrites in every call, such as x-envoy-external-address or cf-connecting-ip. Calls must not reach
// the server around the platform, since a client could write the header.
func TrustHeader(name string) Key {
	if name == "" {
		panic("grpcmw: TrustHeader needs the name of a header")
	}
	return mustAddress("TrustHeader", AddressConfig{TrustedHops: 1, Header: name})
}

func mustAddress(function string, cfg AddressConfig) Key {
	a, err := NewAddress(cfg)
	mustBeValid(function, []error{err})
	return a
}

// AddressConfig says how to find the client of a call. The zero value trusts no metadata.
type AddressConfig struct {
	// TrustedProxies has the addresses from which the service's own proxies connect. Header is trusted
	// only on connections from these addresses.
	TrustedProxies []netip.Prefix

	// TrustedHops is the number of proxies in front of the server, which are trusted whatever their
	// addresses are. See TrustHops.
	TrustedHops int

	// TrustUnix trusts connections over Unix sockets, for example from a sidecar. By default a call over
	// a Unix socket has no address.
	TrustUnix bool

	// Header is the name of the metadata with the client's address. Default: x-forwarded-for. This and
	// forwarded (RFC 7239) are lists, to which each proxy appends. Any other name has one address, and the
	// outermost proxy must overwrite it.
	Header string

	// PrefixV4 and PrefixV6 are the numbers of bits of an address that count: 1 to 32, and 1 to 128.
	// Default: 32 and 64.
	PrefixV4, PrefixV6 int
}

// Address finds the address of a call's client, by the same rules as httpmw.Address. An *Address is a
// [Key], and is safe for concurrent use.
type Address struct {
	finder *clientaddr.Finder
	key    middleware.Key[*Call]
	unix   bool
}

// NewAddress returns an Address. The error names every invalid field of cfg.
func NewAddress(cfg AddressConfig) (*Address, error) {
	finder, err := clientaddr.New(clientaddr.Config(cfg))
	if strings.Trim(finder.Header(), "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
		err = errors.Join(err, fmt.Errorf("field Header: %q is not a valid name of metadata", cfg.Header))
	}
	if err != nil {
		return nil, fmt.Errorf("grpcmw: AddressConfig: %w", err)
	}
	a := &Address{finder: finder, unix: cfg.TrustUnix}
	a.key = middleware.Address(finder, a.Of)
	return a, nil
}

// Key returns the client's address, or its prefix if not all bits count.
func (a *Address) Key(c *Call) (string, error) { return a.key.Of(c) }

func (a *Address) describe() middleware.Key[*Call] { return a.key }
func (a *Address) apply(_ *Limits, c *limit) error { return setKey(c, a) }

// Of returns the client's whole address. The error wraps [ErrNoKey].
func (a *Address) Of(c *Call) (netip.Addr, error) {
	p, ok := peer.FromContext(c)
	if !ok || p.Addr == nil {
		return netip.Addr{}, errNoAddress
	}
	other, ok := clientaddr.Parse(p.Addr.String())
	isTrustedSocket := a.unix && p.Addr.Network() == "unix"
	if !ok && !isTrustedSocket {
		return netip.Addr{}, errNoAddress
	}
	client := a.finder.Client(other, metadata.ValueFromIncomingContext(c, a.finder.Header()))
	if !client.IsValid() {
		return netip.Addr{}, errNoAddress
	}
	return client, nil
}

// In returns a function that reports whether the client's address is in one of the networks, for example
// for [SkipIf]. The function returns false for a call without an address.
func (a *Address) In(networks ...netip.Prefix) func(*Call) bool {
	list := clientaddr.NewPrefixes(networks)
	return func(c *Call) bool {
		client, err := a.Of(c)
		return err == nil && list.Contain(client)
	}
}
