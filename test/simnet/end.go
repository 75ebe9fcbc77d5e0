package simnet

import (
	"net"
	"syscall"
	"time"
)

// This file has the ends of streams, and the deadlines of calls.

// deadLocked reports whether this end can send nothing more.
func (c *conn) deadLocked() bool { return c.closed || c.reset != 0 }

// abortLocked ends c like the kernel after the end of a process: the peer gets a reset, behind all
// bytes that are in flight.
func (c *conn) abortLocked() {
	if c.deadLocked() {
		return
	}
	switch {
	case len(c.wire) > 0 && c.wire[0].kind == syn:
		c.wire = nil // the peer doesn't know the stream
	case !c.lost:
		c.transmitLocked(segment{kind: rst})
	}
	c.endLocked()
}

// endLocked closes this end without a message to the peer.
func (c *conn) endLocked() {
	c.closed = true
	c.in.Reset()
	c.readBy.set(time.Time{}, nil)
	c.writeBy.set(time.Time{}, nil)
	c.forgetLocked()
	c.cond.Broadcast()
}

// resetLocked breaks this end. Bytes that are in flight to the peer are lost.
func (c *conn) resetLocked(why syscall.Errno) {
	c.reset = why
	c.wire = nil
	c.forgetLocked()
	c.cond.Broadcast()
}

// breakLocked is resetLocked for an open stream.
func (c *conn) breakLocked() {
	if c.up && !c.deadLocked() {
		c.resetLocked(syscall.ECONNRESET)
	}
}

// forgetLocked removes a dead end from its host when all is sent.
func (c *conn) forgetLocked() {
	if c.deadLocked() && len(c.wire) == 0 {
		delete(c.host.conns, c)
	}
}

// wake wakes every call that waits for c.
func (c *conn) wake() {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	c.cond.Broadcast()
}

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error { return c.setDeadlines(t, &c.readBy, &c.writeBy) }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(t, &c.readBy) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeBy) }

func (c *conn) setDeadlines(t time.Time, ds ...*deadline) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	if c.closed {
		return opError("set", c.local, c.remote, net.ErrClosed)
	}
	for _, d := range ds {
		d.set(t, c.wake)
	}
	return nil
}

// deadline is the time from which calls fail. The timer wakes the calls that are waiting then.
// The zero time means no deadline.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) set(t time.Time, wake func()) {
	if d.timer != nil {
		d.timer.Stop()
	}
	d.at, d.timer = t, nil
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), wake)
	}
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }
