package clientaddr

import (
	"net/netip"
	"sync/atomic"
)

// Warnings about settings under which clients share the address of a proxy, or choose their own.
//
// An outsider can provoke the first two warnings in a correct setup, and following their advice would then do
// harm. So each says when its advice applies:
//
// Behind a TCP load balancer, a header that a client has forged makes the balancer look like an untrusted
// proxy. If the user then trusted the balancer, every forged header would be believed.
//
// A scanner that bypasses a CDN has passed too few proxies. So has a health check of Google's load balancer,
// which comes from a public address. If the user then lowered the number of hops, all clients would count
// under the proxy's address.
const (
	untrustedProxyWarning = "a request comes through a proxy that isn't trusted, so all its clients share one bucket; " +
		"ignore this if the address is that of a client that has set the header itself; " +
		"trust only your own proxies that append to the header, and no TCP load balancer or NAT: " +
		"pass their networks to ClientIP, or their number to TrustHops or -hops if every request passes all of them"
	tooManyHopsWarning = "a request from the internet has passed fewer proxies than TrustHops or -hops counts, so its sender can choose its address; " +
		"unless it is a proxy's own health check, count exactly the proxies that append to the header, and let no client bypass one; " +
		"if some clients must, pass the networks of these proxies to ClientIP instead"
	missingHeaderWarning = "no request has had an address in the trusted header yet, so clients share the proxy's bucket, or choose their address; " +
		"check the header's name, and that the proxy sets it"
)

// ProxyCheck detects proxy settings that don't match the incoming requests. The zero value is
// ready, and safe for concurrent use.
type ProxyCheck struct {
	isHeaderChecked  atomic.Bool
	hasWarnedOfTrust atomic.Bool
	hasWarnedOfHops  atomic.Bool
}

// Warning returns a warning about the chain of a request, and the address of the proxy that the warning
// concerns. It returns each warning only once, and otherwise "".
func (c *ProxyCheck) Warning(chain Chain) (warning string, proxy netip.Addr) {
	if chain.kind == direct {
		return "", netip.Addr{}
	}
	isFirst := setOnce(&c.isHeaderChecked)
	switch chain.kind {
	case unnamed:
		// Check only the first request. A later one without the header is probably a health check.
		if isFirst {
			return missingHeaderWarning, chain.peer
		}
	case untrusted:
		// Any client on the internet can forge the header, so only an internal address suggests a proxy.
		if !isPublic(chain.Client) && setOnce(&c.hasWarnedOfTrust) {
			return untrustedProxyWarning, chain.Client
		}
	case tooShort:
		if setOnce(&c.hasWarnedOfHops) {
			return tooManyHopsWarning, chain.peer
		}
	}
	return "", netip.Addr{}
}

// setOnce sets done, and reports whether it was unset. Later calls only read, which is cheaper.
func setOnce(done *atomic.Bool) bool { return !done.Load() && !done.Swap(true) }
