package transport

import (
	"context"
	"sync/atomic"
	"time"
)

// When many replicas start on a starved machine, their handshakes compete for the CPU, all time
// out, and all begin again. So a replica opens at most maxDialing connections at a time, and its
// longest backoff grows by backoffPerPeer with each peer. Then the attempts per second of all n
// replicas together grow with n, and not with n².
const (
	maxDialing     = 8
	backoffPerPeer = 100 * time.Millisecond
)

// Dialing limits connection attempts. It is shared by all peers of a replica.
type Dialing struct {
	sem   chan struct{} // semaphore with capacity maxDialing
	peers atomic.Int64
}

// NewDialing returns a Dialing for PeerConfig.
func NewDialing() *Dialing { return &Dialing{sem: make(chan struct{}, maxDialing)} }

// acquire waits until fewer than maxDialing attempts are running, or ctx ends. Call release when
// the connection is open or has failed.
func (d *Dialing) acquire(ctx context.Context) (release func()) {
	select {
	case d.sem <- struct{}{}:
		return func() { <-d.sem }
	case <-ctx.Done():
		return func() {}
	}
}

// maxBackoff returns the longest delay between two attempts to connect to a peer.
func (d *Dialing) maxBackoff() time.Duration {
	return max(maxBackoff, time.Duration(d.peers.Load())*backoffPerPeer)
}
