package program

import (
	"net"
	"testing"
)

// FreeAddresses returns n different addresses on loopback whose ports are free for TCP and UDP.
// They are for programs that can't report an ephemeral port.
func FreeAddresses(t testing.TB, n int) (addresses []string) {
	t.Helper()
	for len(addresses) < n {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close() // only at the end, so that all ports differ
		if udp, err := net.ListenPacket("udp", tcp.Addr().String()); err == nil {
			udp.Close()
			addresses = append(addresses, tcp.Addr().String())
		}
	}
	return addresses
}

// FreeAddress returns one such address.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return FreeAddresses(t, 1)[0]
}
