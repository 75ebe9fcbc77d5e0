package membership

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// The advertised address is the address at which other replicas reach the local replica. The best
// choice may be unknown at first, and may change while the replica runs:
//
//	Config.Advertise has an IP       the IP
//	Config.Advertise has a name      an address of the name, if possible the address in Config.Bind; see isLoopbackAlias
//	Config.Bind names one address    the address
//	otherwise                        the address from which the host reaches a seed
//
// So discovery calls chooseAddress each time it resolves the seeds. The port number comes from
// Config.Advertise, or else from the listener.

// chooseAddress returns the address to advertise. It keeps the previous choice, last, as long as
// possible. seeds are addresses of other replicas.
func (m *Membership) chooseAddress(ctx context.Context, seeds []string, last netip.AddrPort) netip.AddrPort {
	bound := m.port.Addr().(*net.TCPAddr).AddrPort()
	host, port, _ := net.SplitHostPort(m.config.Advertise)
	wanted, _ := strconv.ParseUint(port, 10, 16) // 0 without Config.Advertise
	ip := bound.Addr().Unmap()
	var candidates []netip.Addr
	local := []netip.Addr{ip}
	if ip.IsUnspecified() {
		var err error
		local, err = hostIPs(m.interfaceAddrs)
		if err != nil && last.IsValid() {
			return last // the error may be temporary, such as a lack of file descriptors
		}
		candidates = sourceIPs(seeds)
	}
	if host != "" {
		named, err := m.dns.resolveIPs(ctx, host)
		if err != nil && last.IsValid() {
			return last // keep the address during an outage of the name server
		}
		named = slices.DeleteFunc(named, func(answer netip.Addr) bool { return isLoopbackAlias(host, answer, ip) })
		if len(named) > 0 {
			candidates = named
		}
	}
	return netip.AddrPortFrom(chooseIP(candidates, cmp.Or(last.Addr(), ip), local), cmp.Or(uint16(wanted), bound.Port()))
}

// isLoopbackAlias reports whether a host name resolved to a loopback address, although other hosts
// can reach the bound address. For example, Debian's /etc/hosts maps the machine's own name to
// 127.0.1.1.
func isLoopbackAlias(host string, answer, bound netip.Addr) bool {
	_, err := netip.ParseAddr(host)
	isName := err != nil && host != "localhost"
	return isName && answer.IsLoopback() && !bound.IsLoopback()
}

// chooseIP returns the last choice if possible, or else the first candidate. Without a candidate
// the result is an address of the local host: private, or else public, or else loopback.
func chooseIP(candidates []netip.Addr, last netip.Addr, local []netip.Addr) netip.Addr {
	if slices.Contains(candidates, last) {
		return last
	}
	if len(candidates) == 0 && slices.Contains(local, last) {
		return last
	}
	private := slices.DeleteFunc(slices.Clone(local), func(ip netip.Addr) bool { return !ip.IsPrivate() })
	return slices.Concat(candidates, private, local, []netip.Addr{netip.MustParseAddr("127.0.0.1")})[0]
}

// sourceIPs returns the source addresses that the kernel would use to reach the seeds on other
// hosts. It sends no packet.
func sourceIPs(seeds []string) (ips []netip.Addr) {
	for _, seed := range seeds {
		conn, err := net.Dial("udp", seed)
		if err != nil {
			continue
		}
		ip := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
		_ = conn.Close()
		if ip.IsGlobalUnicast() {
			ips = append(ips, ip)
		}
	}
	return ips
}

// hostIPs returns the global unicast addresses of this host's interfaces, including private ones.
func hostIPs(list func() ([]net.Addr, error)) (ips []netip.Addr, err error) {
	addresses, err := list()
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Addr().IsGlobalUnicast() {
			ips = append(ips, prefix.Addr().Unmap())
		}
	}
	return ips, err
}
