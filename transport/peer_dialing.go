package transport

import (
	"context"
	"sync/atomic"
	"time"
)

// When many replicas start on a starved machine, their handshakes compete for the CPU, all time
// out, and all begin again. So a replica opens at most maxDialing connections at a time, and its
// longest backoff grows by pausePerPeer with each peer. Then the attempts per second of all n
// replicas together grow with n, and not with n².
const (
	maxDialing   = 8
	pausePerPeer = 100 * time.Millisecond
)

// Dialing is shared by all peers of a replica.
type Dialing struct {
	turns chan struct{} // capacity maxDialing
	peers atomic.Int64
}

// NewDialing returns a Dialing for PeerConfig.
func NewDialing() *Dialing { return &Dialing{turns: make(chan struct{}, maxDialing)} }

// begin waits until a connection may open. Call end when the connection is open or has failed.
func (d *Dialing) begin(ctx context.Context) (end func()) {
	select {
	case d.turns <- struct{}{}:
		return func() { <-d.turns }
	case <-ctx.Done():
		return func() {}
	}
}

// lastBackoff returns the longest pause between two attempts of a peer.
func (d *Dialing) lastBackoff() time.Duration {
	return max(lastBackoff, time.Duration(d.peers.Load())*pausePerPeer)
}
