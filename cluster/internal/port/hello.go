package port

import (
	"crypto/hmac"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

// Each end of a connection begins with a hello:
//
//	incarnation (8) | clock in ms (8) | tag (16)
//
// The tag proves that the sender knows the secret, which a certificate from Config.TLS doesn't prove. The
// clock lets the receiver compute the age of datagrams, so the clocks of two hosts needn't agree. An
// attacker on the path can delay a hello. If the receiver compared the hello's clock with the time of
// arrival, the sender's clock would seem to be behind, and old datagrams would pass as fresh. So the
// receiver assumes that the clock was read at the earliest possible time, and a delay only makes datagrams
// look older.
const helloBytes = incarnationBytes + timeBytes + tagBytes

var (
	errProtocol         = errors.New("the other end speaks neither gossip nor HTTP/2")
	errWrongSecret      = fmt.Errorf("%w: the other end has a certificate, but not the Secret of this cluster", ErrAuthentication)
	errWrongIncarnation = errors.New("another replica has the address")
)

// ErrAuthentication is wrapped by the error of a connection if either end has rejected the other's
// certificate or secret.
var ErrAuthentication = errors.New("authentication failed")

// asAuthenticationError wraps the result of a check of the other end, unless it is nil.
func asAuthenticationError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrAuthentication, err)
}

// ErrSelf is returned when a replica connects to itself, or the other end echoes the replica's own
// hello.
var ErrSelf = errors.New("the address belongs to this replica")

// maxConnAge is the age at which connections under Config.TLS are closed. Then the peers connect
// again, and check the certificates again. So a revoked certificate stops working. No request is
// lost, as package transport sends unanswered requests again.
const maxConnAge = 10 * time.Minute

// conn is a connection to another replica.
type conn struct {
	*tls.Conn
	port *Port
	// remote is the incarnation at the other end. Until its hello arrives, it is the expected
	// incarnation, or 0 to accept any.
	remote        uint64
	earliestHello time.Time   // the earliest time at which the other end can have sent its hello
	helloVerified bool        // the other end has sent a valid hello
	expiry        *time.Timer // closes the connection at maxConnAge; nil without Config.TLS
}

// newConn wraps a connection whose TLS handshake is complete, and sends the hello.
func (p *Port) newConn(c *tls.Conn, remote uint64, began time.Time) (*conn, error) {
	state := c.ConnectionState()
	if state.NegotiatedProtocol == "" { // crypto/tls rejects a wrong protocol, but not a missing protocol
		return nil, errProtocol
	}
	b := binary.BigEndian.AppendUint64(nil, p.config.Incarnation)
	b = binary.BigEndian.AppendUint64(b, uint64(p.now()))
	tag, err := p.keys[0].helloTag(&state, b)
	if err == nil {
		_, err = c.Write(append(b, tag...))
	}
	if err != nil {
		return nil, err
	}
	n := &conn{Conn: c, port: p, remote: remote, earliestHello: began}
	if p.config.TLS != nil {
		// Add jitter, so that a cluster's connections don't all expire at once.
		n.expiry = time.AfterFunc(maxConnAge*9/10+rand.N(maxConnAge/10), func() { _ = c.Close() })
	}
	return n, nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	if c.expiry != nil {
		c.expiry.Stop()
	}
	return c.Conn.Close()
}

// helloTag returns the MAC that authenticates a hello. It is bound to one TLS connection (RFC 9266).
func (k *keys) helloTag(state *tls.ConnectionState, hello []byte) ([]byte, error) {
	binding, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
	if err != nil {
		return nil, err
	}
	return mac(k.hello, append(binding, hello...))[:tagBytes], nil
}

// Read implements net.Conn. The first call consumes and verifies the other end's hello, so a client
// can write without waiting for it.
func (c *conn) Read(b []byte) (int, error) {
	if !c.helloVerified {
		if err := c.readHello(); err != nil {
			return 0, err
		}
	}
	return c.Conn.Read(b)
}

// readHello reads and verifies the other end's hello. It closes the connection on error.
func (c *conn) readHello() error {
	var hello [helloBytes]byte
	_, err := io.ReadFull(c.Conn, hello[:])
	switch {
	case err == nil:
		err = c.verifyHello(hello[:])
	case isAlert(err):
		// In TLS 1.3, a client's handshake ends before the server checks the client's certificate. So
		// the rejection arrives in place of the hello.
		err = asAuthenticationError(err)
	}
	if err != nil {
		_ = c.Close()
		return fmt.Errorf("cluster: connection with %s: %w", c.RemoteAddr(), err)
	}
	c.helloVerified = true
	return nil
}

// isAlert reports whether err is a TLS alert from the other end. crypto/tls exports no type for it.
func isAlert(err error) bool {
	opErr, ok := errors.AsType[*net.OpError](err)
	return ok && opErr.Op == "remote error"
}

func (c *conn) verifyHello(hello []byte) error {
	state := c.ConnectionState()
	said, proof := hello[:incarnationBytes+timeBytes], hello[incarnationBytes+timeBytes:]
	valid := func(k keys) bool {
		tag, err := k.helloTag(&state, said)
		return err == nil && hmac.Equal(tag, proof)
	}
	from := binary.BigEndian.Uint64(said)
	switch {
	case !slices.ContainsFunc(c.port.keys, valid):
		return errWrongSecret
	case from == c.port.config.Incarnation:
		return ErrSelf
	case c.remote != 0 && c.remote != from:
		return errWrongIncarnation
	}
	c.remote = from
	ahead := int64(binary.BigEndian.Uint64(said[incarnationBytes:])) - c.port.clockAt(c.earliestHello)
	c.port.updateRemote(from, func(r *remote) { r.lastHello, r.clockOffset = time.Now(), ahead })
	return nil
}
