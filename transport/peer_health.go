package transport

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/lag"
)

// State says how well a peer answers requests.
type State uint8

const (
	// Connecting means that the first attempt to connect hasn't ended. Requests wait for it.
	Connecting State = iota
	// Healthy means that the peer is connected, and answers within PeerConfig.Silence.
	Healthy
	// Silent means that a frame has been unanswered for PeerConfig.Silence, so requests fail at
	// once.
	Silent
	// Unresponsive means that a frame has been unanswered for three times PeerConfig.Silence.
	Unresponsive
	// Disconnected means that the last attempt to connect has failed, or the stream has broken.
	Disconnected
)

// Health is all that a Peer knows about the other replica at one moment.
type Health struct {
	State State
	// SilentSince is when the peer stopped answering or became unreachable, according to
	// PeerConfig.Now. It is 0 if no answer is outstanding, and while the peer is Connecting. Unless
	// the peer is cut off, the first Peer.Grace of a wait for an answer doesn't count as silence.
	SilentSince clock.Instant
	// IsCutOff reports whether the peer is unreachable rather than just slow: its port is closed or
	// out of reach, or it has been silent for lag.MaxSilence.
	IsCutOff     bool
	IsSlow       bool // the last round trip took more than half of PeerConfig.Timeout
	WasConnected bool // a stream to the peer was opened at least once
	Queued       int  // requests that wait to be sent
	Unanswered   int  // frames without an answer
}

// IsConnected reports whether the stream to the peer is open.
func (h Health) IsConnected() bool { return h.State != Connecting && h.State != Disconnected }

// IsReachable reports whether the peer may be expected to answer. That includes the state Silent, because
// a short silence may be only a pause of the peer's process.
func (h Health) IsReachable() bool { return h.State == Healthy || h.State == Silent }

// Health returns the current health of the peer.
func (p *Peer) Health() Health {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.config.Now()
	h := Health{State: p.state(now), IsSlow: p.slowTrips.count > 0, WasConnected: p.wasConnected, Queued: p.queued, Unanswered: len(p.sent)}
	owesAnswer := h.State == Disconnected || len(p.sent) > 0
	if !owesAnswer {
		return h
	}
	h.IsCutOff = p.isCutOff || now.Sub(p.silenceStart) >= lag.MaxSilence
	since := p.silenceStart
	if !h.IsCutOff {
		since = since.Add(p.Grace())
	}
	if since <= now {
		h.SilentSince = max(since, 1)
	}
	return h
}

// Grace returns how long a silence of the peer is normal, given how slow this process or the peer
// has been lately. It is usually 0, and at most lag.MaxTimeout. Background work should wait at
// least that long before a retry, which would only add to the overload.
func (p *Peer) Grace() time.Duration {
	const margin = 4
	return max(p.config.Lag.Grace(), min(margin*p.peakDelay.Get(), lag.MaxTimeout))
}

// LastAnswer returns when the peer last answered anything, however late, or 0.
func (p *Peer) LastAnswer() clock.Instant {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastAnswer
}

func (p *Peer) recordAnswer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastAnswer = p.config.Now()
}

// state returns the State at the time now. p.mu is held.
func (p *Peer) state(now clock.Instant) State {
	switch {
	case !p.hasDialed:
		return Connecting
	case p.stream == nil:
		return Disconnected
	case len(p.sent) > 0 && now.Sub(p.silenceStart) > p.config.Lag.StretchTimeout(3*p.config.Silence):
		return Unresponsive
	case p.silent:
		return Silent
	}
	return Healthy
}
