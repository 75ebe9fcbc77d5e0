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
	maxDialing   = 8
	pausePerPeer = 100 * time.Millisecond
)

// Dialing limits connection attempts. It is shared by all peers of a replica.
type Dialing struct {
	turns chan struct{} // semaphore with capacity maxDialing
	peers atomic.Int64
}

// NewDialing returns a Dialing for PeerConfig.
func NewDialing() *Dialing { return &Dialing{turns: make(chan struct{}, maxDialing)} }

// acquire waits until fewer than maxDialing attempts are running, or ctx ends. Call release when
// the connection is open or has failed.
func (d *Dialing) begin(ctx context.Context) (end func()) {
	select {
	case d.turns <- struct{}{}:
		return func() { <-d.turns }
	case <-ctx.Done():
		return func() {}
	}
}

// maxBackoff returns the longest delay between two attempts to connect to a peer.
func (d *Dialing) lastBackoff() time.Duration {
	return max(lastBackoff, time.Duration(d.peers.Load())*pausePerPeer)
}
