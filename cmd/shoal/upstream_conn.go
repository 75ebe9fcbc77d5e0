package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"
)

// newTransport returns a transport that opens a connection for each request, so that no two clients
// ever share one. An application may send more than it announces, as Django under gunicorn does
// for HEAD, and the next client would get that as its response. http.Transport would also repeat a
// request that crashes its handler, once for each idle connection.
func newTransport(maxConnections int) *http.Transport {
	return &http.Transport{
		DialContext:           dialUpstream,
		DisableCompression:    true, // or the transport would add Accept-Encoding
		DisableKeepAlives:     true,
		MaxConnsPerHost:       maxConnections,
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

// resetOnClose makes a connection end with a reset, which drops whatever the application hasn't read
// yet. After an orderly close, the local port stays taken for a minute (TIME_WAIT), and a busy
// sidecar runs out of ports.
func resetOnClose(info httptrace.GotConnInfo) {
	_ = info.Conn.(upstreamConn).Conn.(*net.TCPConn).SetLinger(0)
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
