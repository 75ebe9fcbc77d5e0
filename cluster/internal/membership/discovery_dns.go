package membership

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// resolve returns the IP:port addresses of all seeds. A seed has the form host:port. A host name
// stands for all its addresses (A and AAAA records), and a name that begins with _ for all its
// services (SRV records, RFC 2782). So a headless service of Kubernetes names every replica. If
// some lookups fail, resolve returns the other addresses along with the error.
func resolve(ctx context.Context, seeds []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return resolveAll(ctx, seeds, resolveSeed)
}

// resolveAll calls resolveOne for all seeds concurrently.
func resolveAll(ctx context.Context, seeds []string, resolveOne func(context.Context, string) ([]string, error)) ([]string, error) {
	addresses, errs := make([][]string, len(seeds)), make([]error, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		wg.Go(func() { addresses[i], errs[i] = resolveOne(ctx, seed) })
	}
	wg.Wait()
	return slices.Concat(addresses...), errors.Join(errs...)
}

func resolveSeed(ctx context.Context, seed string) ([]string, error) {
	if !strings.HasPrefix(seed, "_") {
		return resolveHost(ctx, seed)
	}
	name, _, _ := strings.Cut(seed, ":")
	_, services, err := net.DefaultResolver.LookupSRV(ctx, "", "", name)
	if err != nil {
		return nil, err
	}
	var targets []string
	for _, s := range services {
		targets = append(targets, net.JoinHostPort(s.Target, strconv.Itoa(int(s.Port))))
	}
	return resolveAll(ctx, targets, resolveHost) // a target is always a host, so records can't form a loop
}

func resolveHost(ctx context.Context, seed string) (addresses []string, err error) {
	host, port, err := net.SplitHostPort(seed)
	if err != nil {
		return nil, err
	}
	ips, err := lookupIPs(ctx, host)
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip.String(), port))
	}
	return addresses, err
}

// lookupIPs resolves host, which is a name or an IP literal.
func lookupIPs(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, ip := range ips {
		ips[i] = ip.Unmap()
	}
	return slices.DeleteFunc(ips, netip.Addr.IsUnspecified), err // some name servers answer 0.0.0.0 for blocked names
}
