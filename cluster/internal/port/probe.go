package port

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/internal/errno"
)

// ProbeResult is the outcome of probing another replica's port.
type ProbeResult uint8

const (
	// Unreachable: not even a kernel has answered. The machine is off, or the network is split.
	Unreachable ProbeResult = iota
	// Closed: the connection was refused or closed, or another process has the port.
	Closed
	// Accepted: the kernel has accepted the connection, but the process hasn't answered yet.
	Accepted
	// Answered: the replica has completed the handshake.
	Answered
	// Unknown: this process has run out of file descriptors, as in a flood of connections.
	Unknown
)

// probeTimeout is how long a probe waits for the handshake.
const probeTimeout = 2 * time.Second

// Probe finds out whether an incarnation still exists at an address. It waits up to dialTimeout for
// the kernel, and then up to 2 s for the process.
//
// An accepted connection alone proves nothing: the proxy of a service mesh accepts every
// connection, and closes it if the replica behind it has crashed.
func (p *Port) Probe(ctx context.Context, address string, incarnation uint64, dialTimeout time.Duration) ProbeResult {
	raw, err := p.dialWithin(ctx, address, dialTimeout)
	switch {
	case errno.Is(err, syscall.ECONNREFUSED):
		return Closed
	case errno.Is(err, syscall.EMFILE):
		return Unknown
	case err != nil:
		return Unreachable
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()

	began := time.Now()
	c, err := p.connect(ctx, raw, protocolGossip, incarnation)
	if err == nil {
		defer c.Close()
		err = c.readHello()
	}
	switch {
	case err == nil:
		return Answered
	case time.Since(began) >= probeTimeout || ctx.Err() != nil:
		// The handshake has timed out, or was canceled. Even a hang-up proves no crash after so long: this
		// process may have been so slow that a live replica gave up on the handshake.
		return Accepted
	}
	return Closed
}

// dialWithin opens a TCP connection within timeout, which is extended while this process is
// starved. The remote kernel accepts quickly, however slow the remote process is.
func (p *Port) dialWithin(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := p.config.Lag.WithTimeout(ctx, timeout)
	defer cancel()
	raw, err := p.Dial(ctx, address)
	if err != nil && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return nil, fmt.Errorf("dial tcp %s: %w", address, os.ErrDeadlineExceeded)
	}
	return raw, err
}
