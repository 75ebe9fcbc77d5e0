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

// checkAddress returns the port of a host:port.
func checkAddress(address string) (int, error) {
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

// listen opens the port that a flag gives to a part of the program.
func listen(flag, user, address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if errno.Is(err, syscall.EADDRINUSE) {
		_, port, _ := net.SplitHostPort(address)
		return nil, fmt.Errorf("%s: %s needs port %s, which is in use; choose another %s, or port 0", flag, user, port, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return l, nil
}

// list splits s at commas and spaces, and leaves out empty parts.
func list(s string) []string {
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

// checkCluster checks a configuration without opening sockets or reading snapshots. So a wrong flag
// is a usageError, and a port in use isn't.
func checkCluster(c cluster.Config) error {
	c.Network, c.Snapshots = noNetwork{}, nil
	node, err := cluster.Start(context.Background(), c)
	if err == nil { // a standalone replica
		return node.Close()
	}
	if errors.Is(err, errNoNetwork) {
		return nil
	}
	return usageError{errors.New(replaceFields(err.Error()))}
}

// replaceFields replaces the names of fields in an error of cluster.Start by the names of flags.
func replaceFields(text string) string {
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
