// Package cutnet connects the replicas in one process, and simulates network splits, crashes,
// freezes and distance.
//
//	net := cutnet.New(0)
//	node, err := cluster.Start(ctx, cluster.Config{Network: net.Host("replica-1", "zone-a"), ...})
//	net.Split(map[string]int{"replica-1": 1}) // replica-1 is alone
//	net.Heal()
//
// The sockets are those of the operating system, on loopback. Package cutnet stands between the
// sockets and a cluster.Node:
//
//   - During a split, packets from one side to another are lost. Bytes of a connection arrive
//     after the split, as with TCP. A new connection waits for the end of the split.
//   - A killed host loses all sockets at once. The peers get a reset, as if the process had
//     received SIGKILL. The node can't send anything more, so no replica gets a leave message.
//   - Packets and bytes between zones take half of the round trip. Opening a connection takes no time.
//
// A split is defined by the names of hosts, but a socket knows only the address of its other end. So the
// Net remembers which host uses each address.
package cutnet

import (
	"maps"
	"sync"
	"time"
)

// Net is the network. A Net is safe for concurrent use.
type Net struct {
	roundTrip time.Duration // round-trip time between zones

	mu      sync.Mutex
	hosts   map[string]string // host name by address, even for closed sockets
	zones   map[string]string // zone by host name
	sides   map[string]int    // side of the split by host name; unlisted hosts are on side 0
	changed chan struct{}     // closed, and replaced, when sides changes
}

// New returns a network without hosts. roundTrip is the round-trip time between two zones, and may
// be 0.
func New(roundTrip time.Duration) *Net {
	return &Net{roundTrip: roundTrip, hosts: map[string]string{}, zones: map[string]string{}, changed: make(chan struct{})}
}

// Split splits the network. sides maps host names to sides; unlisted hosts, including those added
// later, are on side 0.
func (n *Net) Split(sides map[string]int) { n.setSides(sides) }

// Heal ends a split.
func (n *Net) Heal() { n.setSides(nil) }

func (n *Net) setSides(sides map[string]int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sides = sides
	close(n.changed)
	n.changed = make(chan struct{})
}

// Sides returns the argument of Split, or nil if the network isn't split.
func (n *Net) Sides() map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.sides)
}

// separated reports whether a split lies between a host and an address. The channel is closed
// when the answer may have changed.
func (n *Net) separated(host, address string) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	other, known := n.hosts[address]
	return known && n.sides[host] != n.sides[other], n.changed
}

// setHost records which host uses an address. Bytes of a closed connection may still arrive, so the
// entry stays until another host reuses the address.
func (n *Net) setHost(address, host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[address] = host
}
