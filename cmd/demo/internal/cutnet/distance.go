package cutnet

import (
	"bytes"
	"net"
	"time"
)

// delay returns the one-way latency from a host to an address.
func (n *Net) delay(host, address string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	other, known := n.hosts[address]
	if !known || n.zones[host] == n.zones[other] {
		return 0
	}
	return n.roundTrip / 2
}

// segment holds the data of one Write, and the time at which to deliver it.
type segment struct {
	data []byte
	due  time.Time
}

// maxInFlight is the maximum number of delayed segments per connection.
const maxInFlight = 1024

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.host.waitForThaw()
	if c.inFlight == nil {
		return c.Conn.Write(b)
	}
	select {
	case c.inFlight <- segment{bytes.Clone(b), time.Now().Add(c.host.net.delay(c.host.name, c.remote))}:
		return len(b), nil
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

// deliver writes the segments when they are due. After Close it writes the rest, and closes the
// socket.
func (c *conn) deliver() {
	for {
		select {
		case s := <-c.inFlight:
			time.Sleep(time.Until(s.due))
			_, _ = c.Conn.Write(s.data) // the reader notices a broken connection
		case <-c.closed:
			if len(c.inFlight) == 0 {
				_ = c.Conn.Close()
				return
			}
		}
	}
}
