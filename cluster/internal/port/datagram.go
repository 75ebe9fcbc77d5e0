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
//	incarnation of the sender (8) | nonce (12) | sealed: time (8), message | tag (16)
//
// The time is the clock of the sender in ms. The incarnation of the receiver is associated data, and
// isn't sent.
const (
	incarnationBytes = 8
	timeBytes        = 8
	nonceBytes       = 12
	tagBytes         = 16

	// Overhead is the difference between the sizes of a datagram and of the message.
	Overhead = incarnationBytes + nonceBytes + timeBytes + tagBytes

	// maxDatagram is more than the largest datagram of memberlist, see Config.UDPBufferSize there.
	maxDatagram = 2048

	// maxAge is how late or early a datagram may come. memberlist remembers dead members for 30 s
	// (GossipToTheDeadTime). So a recorded datagram never brings a dead member back.
	maxAge = 12 * time.Second

	// errorPause follows a failed read, so that a broken socket doesn't fill a core.
	errorPause = 10 * time.Millisecond
)

// sealFor returns the datagram with a message for an incarnation.
func (p *Port) sealFor(receiver uint64, message []byte) []byte {
	plain := append(binary.BigEndian.AppendUint64(nil, uint64(p.config.Clock.Wall().UnixMilli())), message...)
	b := binary.BigEndian.AppendUint64(nil, p.config.Incarnation)
	return p.seal.Seal(b, nil, plain, binary.BigEndian.AppendUint64(nil, receiver))
}

// open returns the message of a datagram, in new memory. ok is false unless another replica has
// sealed the datagram for the local incarnation, at most maxAge ago.
//
// A datagram has no certificate. So under Config.TLS the sender needs a recent connection. Otherwise a replica
// with a revoked certificate would stay a member.
func (p *Port) open(b []byte) (message []byte, ok bool) {
	if len(b) < Overhead {
		return nil, false
	}
	sender := binary.BigEndian.Uint64(b)
	plain := p.unseal(sender, b[incarnationBytes:])
	if plain == nil || sender == p.config.Incarnation {
		return nil, false
	}
	late := p.config.Clock.Wall().UnixMilli() - int64(binary.BigEndian.Uint64(plain))
	p.update(sender, func(r *remote) {
		late += r.ahead
		isCertified := p.config.TLS == nil || time.Since(r.greeted) <= maxConnAge+maxAge
		if ok = isCertified && max(late, -late) <= maxAge.Milliseconds(); ok {
			r.tunnel.noteDatagram()
		}
	})
	return plain[timeBytes:], ok
}

// unseal returns the plain text of a datagram from the sender, or nil. Datagrams are so rare that keys
// need no cache.
func (p *Port) unseal(sender uint64, b []byte) []byte {
	receiver := binary.BigEndian.AppendUint64(nil, p.config.Incarnation)
	for _, k := range p.keys {
		if plain, err := k.datagramKey(sender).Open(nil, nil, b, receiver); err == nil {
			return plain
		}
	}
	return nil
}

// receive passes the messages of all valid datagrams to memberlist.
func (p *Port) receive() {
	defer p.reading.Done()
	buffer := make([]byte, maxDatagram)
	for {
		n, from, err := p.datagrams.ReadFrom(buffer)
		now := time.Now()
		if errors.Is(err, net.ErrClosed) || err != nil && !idle.Sleep(p.ctx, errorPause) {
			return
		}
		message, ok := p.open(buffer[:n])
		if !ok {
			p.dropped.Add(1)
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
	_, err = p.datagrams.WriteTo(p.sealFor(receiver, message), net.UDPAddrFromAddrPort(address))
	return time.Now(), err
}
