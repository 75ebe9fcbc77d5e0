package main

import (
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	dialTimeout   = 2 * time.Second
	answerTimeout = maxSlowDuration + 5*time.Second
	// idleTimeout is shorter than a replica's own timeouts. Otherwise the replica might close an
	// idle connection just as the balancer reuses it.
	idleTimeout = 5 * time.Second
	// maxIdlePerReplica is high enough for bursts of requests, which would otherwise need new
	// connections each time.
	maxIdlePerReplica = 256
)

var errNoReplica = errors.New("no replica is ready")

// roundRobin is an http.RoundTripper that sends each request to the next replica. If that
// replica can't be reached, another replica gets the request.
type roundRobin struct {
	addresses atomic.Pointer[[]string]
	next      atomic.Uint64
	transport *http.Transport
}

func newRoundRobin(addresses []string) *roundRobin {
	r := &roundRobin{
		transport: &http.Transport{
			DialContext:           (&net.Dialer{Timeout: dialTimeout}).DialContext,
			MaxIdleConnsPerHost:   maxIdlePerReplica,
			IdleConnTimeout:       idleTimeout,
			ResponseHeaderTimeout: answerTimeout,
			ExpectContinueTimeout: time.Second,
			DisableCompression:    true, // leave Accept-Encoding as the client sent it
		},
	}
	r.setAddresses(addresses)
	return r
}

// setAddresses replaces the addresses of the replicas that receive future requests.
func (r *roundRobin) setAddresses(addresses []string) { r.addresses.Store(&addresses) }

// RoundTrip implements http.RoundTripper. If dialing fails, it tries the other replicas in turn. If
// a connection breaks before the answer, the replica may have decided the request. Then RoundTrip
// sends the request once more, but only if it is safe to retry (RFC 9110 section 9.2.2). The client
// may be charged twice.
func (r *roundRobin) RoundTrip(request *http.Request) (response *http.Response, err error) {
	addresses := *r.addresses.Load()
	if len(addresses) == 0 {
		return nil, errNoReplica
	}
	out := request.WithContext(request.Context()) // a shallow copy
	url := *request.URL
	out.URL = &url
	if request.Body != nil && request.Body != http.NoBody {
		out.Body = io.NopCloser(request.Body) // http.Transport closes the body after an error
	}
	first, repeated := r.next.Add(1), false
	for i := range uint64(len(addresses)) {
		url.Host = addresses[(first+i)%uint64(len(addresses))]
		response, err = r.transport.RoundTrip(out)
		if err == nil || request.Context().Err() != nil {
			break
		}
		if !isDialError(err) {
			if repeated || !isRetryable(request) || isTimeout(err) {
				break
			}
			repeated = true
		}
	}
	return response, err
}

// isDialError reports whether err is a failure to connect, so that the request was never sent.
func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

func isRetryable(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && (r.Body == nil || r.Body == http.NoBody)
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

func (r *roundRobin) close() { r.transport.CloseIdleConnections() }
