package simnet

import "time"

// Cut breaks the link between a and b in both directions.
func (n *Net) Cut(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cutLocked(link{a, b})
	n.cutLocked(link{b, a})
}

// CutOneWay breaks the link in one direction. A new stream needs both directions. An open stream
// still carries bytes in the other direction.
func (n *Net) CutOneWay(from, to *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cutLocked(link{from, to})
}

// Partition cuts every link between hosts of different groups. All other links stay as before.
func (n *Net) Partition(groups ...[]*Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, group := range groups {
		for j, other := range groups {
			if i == j {
				continue
			}
			for _, a := range group {
				for _, b := range other {
					n.cutLocked(link{a, b})
				}
			}
		}
	}
}

// Mute breaks the link between a and b for packets and for new streams, like a firewall that has
// changed. Open streams remain. So gossip may take a living replica for dead.
func (n *Net) Mute(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mutes[link{a, b}], n.mutes[link{b, a}] = true, true
}

// Hush breaks the link between a and b for streams. Packets pass.
func (n *Net) Hush(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hushes[link{a, b}], n.hushes[link{b, a}] = true, true
}

// BlockPackets drops all packets to the host from now on, like a firewall that lets only streams
// in.
func (h *Host) BlockPackets() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.firewall = true
}

// RefuseStreams sets whether new streams to the host are refused, like a firewall that lets them
// only out. Open streams remain.
func (h *Host) RefuseStreams(refuses bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.refuses = refuses
}

// Reset breaks every open stream between a and b, like a firewall that has lost its state. Both
// ends read ECONNRESET at once, and bytes in flight are lost. New streams can be opened at once.
func (n *Net) Reset(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range a.conns {
		if c.peer.host == b {
			c.peer.breakLocked()
			c.breakLocked()
		}
	}
}

// Forget silences every open stream between a and b for good, like a NAT that has lost its table
// and drops what it doesn't know. Neither end learns of it. New streams can be opened at once.
func (n *Net) Forget(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range a.conns {
		if c.peer.host == b {
			c.loseLocked()
			c.peer.loseLocked()
		}
	}
}

// Heal repairs the link between a and b in both directions. Streams continue with the bytes that
// the link has held back. Packets that were sent meanwhile are lost.
func (n *Net) Heal(a, b *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.healLocked(link{a, b})
	n.healLocked(link{b, a})
}

// HealAll repairs every link. HealAll doesn't restart hosts.
func (n *Net) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, broken := range []map[link]bool{n.cuts, n.mutes, n.hushes} {
		for l := range broken {
			n.healLocked(l)
		}
	}
}

// cutLocked breaks a link. A host always reaches itself.
func (n *Net) cutLocked(l link) {
	if l.from != l.to {
		n.cuts[l] = true
	}
}

func (n *Net) healLocked(l link) {
	if n.cuts[l] || n.mutes[l] || n.hushes[l] {
		delete(n.cuts, l)
		delete(n.mutes, l)
		delete(n.hushes, l)
		n.resumeLocked(l)
	}
}

// blockedLocked reports whether a link is broken.
func (n *Net) blockedLocked(l link) bool {
	return l.from.state == crashed || l.to.state == crashed || n.cuts[l]
}

// mutedLocked is blockedLocked for packets.
func (n *Net) mutedLocked(l link) bool { return n.blockedLocked(l) || n.mutes[l] }

// resumeLocked sends the bytes that a broken link has held back, and the bytes that were in flight
// when the link broke.
func (n *Net) resumeLocked(l link) {
	if n.blockedLocked(l) {
		return
	}
	at := time.Now().Add(n.latencyLocked(l))
	for c := range l.from.conns {
		if c.peer.host == l.to {
			c.resendLocked(at)
		}
	}
}
