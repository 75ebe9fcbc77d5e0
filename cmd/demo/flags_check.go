package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/errno"
)

// usageError is an error in the command line.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

const maxPort = 1<<16 - 1

// parsePort validates a host:port address and returns its port.
func parsePort(address string) (int, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return 0, fmt.Errorf("%q is not host:port", address)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return 0, fmt.Errorf("%q has the port %q; the port must be a number from 0 to %d", address, port, maxPort)
	}
	return int(n), nil
}

// listen opens a TCP listener at address. For error messages, flag names the flag that set the
// address, and component names the part of the program that needs it.
func listen(flag, component, address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if errno.Is(err, syscall.EADDRINUSE) {
		_, port, _ := net.SplitHostPort(address)
		return nil, fmt.Errorf("%s: %s needs port %s, which is in use; choose another %s, or port 0", flag, component, port, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return l, nil
}

// splitList splits s at commas and spaces, and leaves out empty parts.
func splitList(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' })
}

// parsePrefixes reads networks such as 10.0.0.0/8, and single addresses.
func parsePrefixes(texts []string) ([]netip.Prefix, error) {
	var prefixes []netip.Prefix
	for _, text := range texts {
		p, err := netip.ParsePrefix(text)
		if a, addrErr := netip.ParseAddr(text); addrErr == nil {
			p, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if err != nil {
			return nil, fmt.Errorf("%q is not a network like 10.0.0.0/8", text)
		}
		prefixes = append(prefixes, p)
	}
	return prefixes, nil
}

// checkClusterConfig validates c without opening sockets or reading snapshots. That separates invalid
// flags, which are usageErrors, from later failures such as a port in use.
func checkClusterConfig(c cluster.Config) error {
	c.Network, c.Snapshots = noNetwork{}, nil
	node, err := cluster.Start(context.Background(), c)
	if err == nil { // a standalone replica
		return node.Close()
	}
	if errors.Is(err, errNoNetwork) {
		return nil
	}
	return usageError{errors.New(fieldsToFlags(err.Error()))}
}

// fieldsToFlags rewrites an error text of cluster.Start to name flags instead of Config fields.
func fieldsToFlags(text string) string {
	return strings.NewReplacer(
		"cluster: Config.Name:", "-name:",
		"cluster: Config.Cluster:", "-cluster:",
		"cluster: Config.Bind:", "-bind:",
		"cluster: Config.Advertise:", "-advertise:",
		"cluster: Config.Seeds", "-seeds",
		"cluster: Config.RequestTimeout:", "-request-timeout:",
		"set Secret (SHOAL_SECRET) to the same random bytes on all replicas, or set Insecure", "use -secret-file with the same random bytes on all replicas, or use -insecure",
		"cluster: Config.Secret:", "-secret-file:",
		"in Cluster", "in -cluster",
		"set Bind", "set -bind",
		"set Advertise", "set -advertise",
	).Replace(text)
}

var errNoNetwork = errors.New("no network")

// noNetwork is a cluster.Network that opens no sockets.
type noNetwork struct{}

func (noNetwork) Open(string) (net.Listener, net.PacketConn, error) { return nil, nil, errNoNetwork }

func (noNetwork) Dial(context.Context, string) (net.Conn, error) { return nil, errNoNetwork }
