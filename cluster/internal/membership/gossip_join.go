package membership

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
)

// join exchanges the full gossip state with the replica at the address. After a failure discovery
// tries again. If the connection has failed, the error wraps the cause.
func (m *Membership) join(address string) error {
	// memberlist returns only the text of a connection's error, so a joinAttempt records the error itself.
	// Two joins of one address can overlap, so each attempt has an ID. memberlist takes the text before the
	// slash for a node's name, and passes it to gossipPort.DialAddressTimeout, which looks the attempt up.
	id, attempt := rand.Text(), new(joinAttempt)
	m.joins.Store(id, attempt)
	defer m.joins.Delete(id)
	_, err := m.gossip.Join([]string{id + "/" + address})
	if err == nil {
		return nil
	}
	if attempt.err != nil {
		err = fmt.Errorf("failed to join %s: %w", address, attempt.err)
	} else {
		err = cmp.Or(errors.Unwrap(err), err) // drop memberlist's multi-line wrapper
	}
	m.config.Log.Debug("can't join", "address", address, "error", err)
	return err
}

// joinAttempt is the connection of one join. It keeps the connection's first error, so that the caller can
// tell the cause. memberlist uses the connection only on the goroutine that calls Join.
type joinAttempt struct {
	net.Conn
	err error
}

// watch records the result of a dial. It returns the dial's error, or a itself as the connection for memberlist.
func (a *joinAttempt) watch(conn net.Conn, err error) (net.Conn, error) {
	a.Conn, a.err = conn, err
	if err != nil {
		return nil, err
	}
	return a, nil
}

// Read implements net.Conn.
func (a *joinAttempt) Read(b []byte) (int, error) {
	n, err := a.Conn.Read(b)
	a.err = cmp.Or(a.err, err)
	return n, err
}

// Write implements net.Conn.
func (a *joinAttempt) Write(b []byte) (int, error) {
	n, err := a.Conn.Write(b)
	a.err = cmp.Or(a.err, err)
	return n, err
}
