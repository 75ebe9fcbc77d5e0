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

// transport sends requests to the application. It reuses a connection only for a request that
// http.Transport can repeat. A worker of gunicorn restarts, and closes its idle connections just as
// the sidecar sends on one. A GET is then sent again, but a POST would be lost.
type transport struct{ reusing, singleUse *http.Transport }

func newTransport(maxConnections int) transport {
	reusing := &http.Transport{
		DialContext:           dialUpstream,
		DisableCompression:    true, // or the transport would add Accept-Encoding
		MaxConnsPerHost:       maxConnections,
		MaxIdleConnsPerHost:   256,
		IdleConnTimeout:       upstreamIdleTimeout,
		ExpectContinueTimeout: time.Second,
	}
	singleUse := reusing.Clone()
	singleUse.DisableKeepAlives = true
	return transport{reusing, singleUse}
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	isSafe := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	if isSafe && r.Body == nil {
		return t.reusing.RoundTrip(r)
	}
	return t.singleUse.RoundTrip(r)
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
