package simnet

import (
	"net"
	"net/netip"
	"syscall"
)

// Kill ends the program of the host, like kill -9. All ports close, and all streams are reset: the
// peers read the bytes sent before, and then ECONNRESET. Calls of the dead program fail with
// net.ErrClosed. The host itself still answers, so new dials are refused. A crashed host stays
// crashed.
func (h *Host) Kill() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.state == up {
		h.killLocked()
	}
}

func (h *Host) killLocked() {
	h.state = killed
	h.closePortsLocked()
	for c := range h.conns {
		c.abortLocked()
	}
}

// Crash switches the host off. All packets and bytes to and from the host are lost, also those in
// flight. The peers receive nothing: their streams fall silent, and their dials hang. Writes of the
// crashed program seem to succeed.
func (h *Host) Crash() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.state == crashed {
		return
	}
	h.state = crashed
	for c := range h.conns {
		c.loseLocked()
	}
}

// loseLocked drops all that this end has sent and will send.
func (c *conn) loseLocked() {
	c.lost, c.wire = true, nil
	c.forgetLocked()
	c.cond.Broadcast() // writers need no room any more
}

// Restart starts the host again, without a program. Streams from the time before are dead: a peer
// gets a reset as the answer to its next bytes, or to bytes sent meanwhile. If the host is up,
// Restart kills the program first.
func (h *Host) Restart() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.state == up {
		h.killLocked()
	}
	wasCrashed := h.state == crashed
	h.state = up
	if !wasCrashed {
		return
	}
	h.closePortsLocked()
	for c := range h.conns {
		c.resetLocked(syscall.ECONNRESET)
	}
	for _, other := range h.net.hosts {
		h.net.resumeLocked(link{other, h})
	}
}

// Pause stops the program of the host, like SIGSTOP. Its streams stop in both directions, and its
// calls for packets wait until Resume. Packets to the host wait in its queue, and dials succeed.
func (h *Host) Pause() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.resumed == nil {
		h.resumed = make(chan struct{})
	}
}

// Resume ends a pause.
func (h *Host) Resume() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if h.resumed == nil {
		return
	}
	close(h.resumed)
	h.resumed = nil
	for _, other := range h.net.hosts {
		h.net.resumeLocked(link{other, h})
		h.net.resumeLocked(link{h, other})
	}
}

// hold waits while the host is paused.
func (h *Host) hold() {
	h.net.mu.Lock()
	resumed := h.resumed
	h.net.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
}

// Move gives the host another IP, like a new lease of DHCP. The ports stay open, and all streams
// break.
func (h *Host) Move(addr string) {
	ip := netip.MustParseAddr(addr).Unmap()
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	delete(h.net.hosts, h.ip)
	h.ip = ip
	h.net.hosts[ip] = h
	for c := range h.conns {
		c.peer.breakLocked()
		c.breakLocked()
	}
	for port, l := range h.listeners {
		l.addr = h.tcpAddr(port)
	}
	for port, p := range h.packets {
		p.addr = net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, port))
	}
}

// closePortsLocked closes all ports of the host.
func (h *Host) closePortsLocked() {
	for _, l := range h.listeners {
		l.closeLocked()
	}
	for _, p := range h.packets {
		p.endLocked()
	}
	clear(h.packets)
}
