package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

func (c Config) withPorts(addresses []string) []string {
	result := make([]string, len(addresses))
	for i, address := range addresses {
		result[i] = c.withPort(address)
	}
	return result
}

// withPort adds the port of Bind to a host name or an IP without a port. It leaves anything
// else to checkAddress.
func (c Config) withPort(address string) string {
	if isAmbiguous(address) {
		return address
	}
	host := strings.Trim(address, "[]")
	_, err := netip.ParseAddr(host)
	isName := host != "" && !strings.Contains(host, ":")
	if err != nil && !isName {
		return address
	}
	_, port, _ := net.SplitHostPort(c.Bind)
	return net.JoinHostPort(host, port)
}

// isAmbiguous reports whether an address such as fd00::1:7946 is both an IPv6 address, and a
// shorter IPv6 address with a port.
func isAmbiguous(address string) bool {
	if _, err := netip.ParseAddr(address); err != nil {
		return false
	}
	_, err := netip.ParseAddrPort(bracketed(address))
	return err == nil
}

// bracketed encloses everything before the last colon in brackets.
func bracketed(address string) string {
	colon := max(0, strings.LastIndex(address, ":"))
	return "[" + address[:colon] + "]" + address[colon:]
}

// discoverSafely wraps Discover to add missing ports to its addresses, and to turn a panic into an
// error.
func (c Config) discoverSafely() func(context.Context) ([]string, error) {
	return func(ctx context.Context) (addresses []string, err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("cluster: Config.Discover: panic: %v", p)
			}
		}()
		found, err := c.Discover(ctx)
		for _, address := range found {
			if isAmbiguous(address) { // try both readings, since a wrong seed is harmless
				addresses = append(addresses, bracketed(address), c.withPort("["+address+"]"))
			} else {
				addresses = append(addresses, c.withPort(address))
			}
		}
		return addresses, err
	}
}

// validateAddresses checks Bind, Advertise and Seeds, each on its own.
func (c Config) validateAddresses(f *fieldErrors) {
	if err := checkBind(c.Bind); err != nil {
		f.add("Bind", "%v", err)
	}
	if err := checkAdvertise(c.Advertise); err != nil {
		f.add("Advertise", "%v", err)
	}
	for i, seed := range c.Seeds {
		if err := checkSeed(seed); err != nil {
			f.add(fmt.Sprintf("Seeds[%d]", i), "%v", err)
		}
	}
}

// validateExposure checks that a replica which other hosts can reach has a Cluster, and either a
// Secret or Insecure.
func (c Config) validateExposure(f *fieldErrors) {
	if c.Cluster == "" {
		f.add("Cluster", "is required because other hosts can reach %s, and two services with one name would share their limits; name the service and its environment in Cluster (SHOAL_CLUSTER), for example \"billing/production\"", c.Bind)
	}
	if c.Secret != nil || c.Insecure {
		return
	}
	if checkAddress(c.Bind) == nil && !isLoopback(c.Bind) {
		f.add("Bind", "%s is reachable from other hosts; set Secret (SHOAL_SECRET) to the same random bytes on all replicas, or set Insecure (SHOAL_INSECURE) if the network itself keeps untrusted hosts out, or bind to loopback", c.Bind)
	}
	if checkAdvertise(c.Advertise) == nil && c.advertisesToOthers() {
		f.add("Advertise", "sends other hosts to %s; set Secret (SHOAL_SECRET), or set Insecure (SHOAL_INSECURE) if the network itself keeps untrusted hosts out", c.Advertise)
	}
}

// isHostOnly reports whether no other host can reach the replica.
func (c Config) isHostOnly() bool {
	if c.isStandalone() {
		return true
	}
	return isLoopback(c.Bind) && !c.advertisesToOthers()
}

// advertisesToOthers reports whether Advertise names a host that other hosts can reach.
func (c Config) advertisesToOthers() bool {
	host, _, _ := net.SplitHostPort(c.Advertise)
	return host != "" && !isLoopback(c.Advertise)
}

func checkBind(address string) error {
	if err := checkAddress(address); err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(address)
	if _, err := netip.ParseAddr(host); err != nil && host != "" {
		return fmt.Errorf(`%s is a host name, which Start doesn't resolve; use an IP address, or use ":%s" and set Advertise to the name`, host, port)
	}
	return nil
}

func checkAdvertise(address string) error {
	if address == "" {
		return nil
	}
	if err := checkAddress(address); err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	if ip.Unmap().IsUnspecified() || ip.Zone() != "" {
		return fmt.Errorf("no replica can be reached at %s; remove the field to let the replica detect its address", host)
	}
	return nil
}

func checkSeed(address string) error {
	if err := checkAddress(address); err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(address)
	lacksPort := port == "0" && !strings.HasPrefix(host, "_") // SRV records have their own ports
	if host == "" || lacksPort {
		return fmt.Errorf("no replica can be reached at %q; use host:port, or a host alone if Bind has a port", address)
	}
	return nil
}

func checkAddress(address string) error {
	if isAmbiguous(address) {
		return fmt.Errorf("%q could be an IPv6 address with or without a port; put the IP in brackets: %s or [%s]", address, bracketed(address), address)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%q is not host:port, such as 10.0.0.1:7946 or [fd00::1]:7946: %w", address, err)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("%q has the port %q; a port is a number from 0 to 65535", address, port)
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return nil
	}
	// Some resolvers read 7946, 10.1 or 010.0.0.1 as an IPv4 address, and others look the name up.
	isNumeric := strings.Trim(host, "0123456789.") == ""
	if isNumeric || strings.ContainsAny(host, " /,:$") {
		return fmt.Errorf("%q has a host that is neither a name nor an IP", address)
	}
	return nil
}

// isLoopback reports whether only this host reaches the address.
func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}
