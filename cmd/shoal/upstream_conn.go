package main

import (
	"context"
	"net"
	"net/http"
	"time"
)

// upstreamIdleTimeout is shorter than that of gunicorn (2 s) and Node.js (5 s). Otherwise the
// sidecar may send a request on a connection that the application is closing.
const upstreamIdleTimeout = time.Second

// newTransport returns the pool of connections to the application.
func newTransport(maxConnections int) *http.Transport {
	return &http.Transport{
		DialContext:           dialUpstream,
		DisableCompression:    true, // or the transport would add Accept-Encoding
		MaxConnsPerHost:       maxConnections,
		MaxIdleConnsPerHost:   256,
		IdleConnTimeout:       upstreamIdleTimeout,
		ExpectContinueTimeout: time.Second,
	}
}

func dialUpstream(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return upstreamConn{conn}, nil
}

// upstreamConn is a TCP connection that reports a failure only to its reader.
type upstreamConn struct{ net.Conn }

// Write ignores errors. An application refuses a large upload with 413, and closes the connection
// without reading the rest. The next write fails, and http.Transport would return that error in
// place of the 413 that it is about to read.
func (c upstreamConn) Write(p []byte) (int, error) {
	_, _ = c.Conn.Write(p)
	return len(p), nil
}

// CloseWrite tells the application that the client has ended its side of a WebSocket.
func (c upstreamConn) CloseWrite() error { return c.Conn.(*net.TCPConn).CloseWrite() }
