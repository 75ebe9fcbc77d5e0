package port

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
)

// A datagram is
//
//	incarnation of the sender (8) | nonce (12) | sealed: time (8), incarnation of the receiver (8), message | tag (16)
//
// The time is Port.now of the sender.
const (
	incarnationBytes = 8
	timeBytes        = 8
	nonceBytes       = 12
	tagBytes         = 16

	// Overhead is the number of bytes that a datagram adds to its message.
	Overhead = incarnationBytes + nonceBytes + timeBytes + incarnationBytes + tagBytes

	// maxDatagramBytes is the size of the read buffer. It exceeds memberlist's
	// Config.UDPBufferSize.
	maxDatagramBytes = 2048

	// maxDatagramAge is how far a datagram's timestamp may be from the current time. It is well
	// below the 30 s for which memberlist remembers dead members (GossipToTheDeadTime), so a
	// replayed datagram can't bring one back.
	maxDatagramAge = 12 * time.Second

	// readRetryDelay is the wait after a failed read, so that a broken socket causes no busy loop.
	readRetryDelay = 10 * time.Millisecond
)

var (
	errInvalidDatagram = errors.New("the datagram is forged or replayed, or comes from another cluster")
	errForPredecessor  = errors.New("the datagram is for a replica that had this address before")
)

// sealFor encrypts a message into a datagram that only the given incarnation accepts.
func (p *Port) sealFor(receiver uint64, message []byte) []byte {
	plain := binary.BigEndian.AppendUint64(nil, uint64(p.now()))
	plain = binary.BigEndian.AppendUint64(plain, receiver)
	b := binary.BigEndian.AppendUint64(nil, p.config.Incarnation)
	return p.datagramCipher.Seal(b, nil, append(plain, message...), nil)
}

// openDatagram decrypts a datagram into a new buffer, and returns its message. It fails with
// errInvalidDatagram or errForPredecessor unless a replica sealed the datagram for this incarnation
// at most maxDatagramAge ago.
func (p *Port) openDatagram(b []byte) (message []byte, err error) {
	if len(b) < Overhead {
		return nil, errInvalidDatagram
	}
	sender := binary.BigEndian.Uint64(b)
	plain := p.unseal(sender, b[incarnationBytes:])
	if plain == nil {
		return nil, errInvalidDatagram
	}
	if !p.isFresh(sender, int64(binary.BigEndian.Uint64(plain))) {
		return nil, errInvalidDatagram
	}
	if receiver := binary.BigEndian.Uint64(plain[timeBytes:]); receiver != p.config.Incarnation {
		if p.hasMet(receiver) {
			return nil, errInvalidDatagram
		}
		// The datagram is probably for the previous process at this address, to which the replicas
		// keep gossiping for a while.
		return nil, errForPredecessor
	}
	p.updateRemote(sender, func(r *remote) { r.tunnel.recordDatagram() })
	return plain[timeBytes+incarnationBytes:], nil
}

// isFresh reports whether a datagram is at most maxDatagramAge old. sent is the sender's clock in
// ms.
func (p *Port) isFresh(sender uint64, sent int64) bool {
	r := p.remoteOf(sender)
	// A datagram has no certificate. So under Config.TLS the sender needs a recent connection, or a
	// replica with a revoked certificate would stay a member.
	if p.config.TLS != nil && time.Since(r.lastHello) > maxConnAge+maxDatagramAge {
		return false
	}
	late := p.now() + r.clockOffset - sent
	return max(late, -late) <= maxDatagramAge.Milliseconds()
}

// hasMet reports whether an incarnation has sent a hello.
func (p *Port) hasMet(incarnation uint64) bool { return !p.remoteOf(incarnation).lastHello.IsZero() }

// unseal tries each accepted key on a datagram, and returns the plaintext or nil. Datagrams are
// rare enough to derive the sender's key each time.
func (p *Port) unseal(sender uint64, b []byte) []byte {
	for _, k := range p.keys {
		if plain, err := k.datagramKey(sender).Open(nil, nil, b, nil); err == nil {
			return plain
		}
	}
	return nil
}

// receiveDatagrams passes the messages of all valid datagrams to memberlist.
func (p *Port) receiveDatagrams() {
	defer p.reading.Done()
	buffer := make([]byte, maxDatagramBytes)
	for {
		n, from, err := p.udpConn.ReadFrom(buffer)
		now := time.Now()
		if errors.Is(err, net.ErrClosed) || p.ctx.Err() != nil {
			return
		}
		if err != nil {
			idle.Sleep(p.ctx, readRetryDelay)
			continue
		}
		message, err := p.openDatagram(buffer[:n])
		if err == errInvalidDatagram {
			p.dropped.Add(1)
		}
		if err != nil {
			continue
		}
		select {
		case p.packets <- &memberlist.Packet{Buf: message, From: from, Timestamp: now}:
		case <-p.ctx.Done():
			return
		}
	}
}

// WriteToAddress sends a message to a member.
func (p *Port) WriteToAddress(message []byte, to memberlist.Address) (time.Time, error) {
	address, err := netip.ParseAddrPort(to.Addr)
	if err != nil {
		return time.Time{}, err
	}
	_, receiver, err := ParseNodeName(to.Name)
	if err != nil {
		return time.Time{}, err
	}
	_, err = p.udpConn.WriteTo(p.sealFor(receiver, message), net.UDPAddrFromAddrPort(address))
	return time.Now(), err
}
