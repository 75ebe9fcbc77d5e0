package outgoing

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"sync/atomic"
)

// connectionTrace records whether a request obtained a connection. The request's error doesn't
// always show that: a timeout looks the same while connecting and while the provider works.
type connectionTrace struct{ connRequested, connObtained atomic.Bool }

// attach returns a context whose request reports to t.
func (t *connectionTrace) attach(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { t.connRequested.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { t.connObtained.Store(true) },
	})
}

// outcome returns the outcome of a request that has failed with err.
func (t *connectionTrace) outcome(err error) outcome {
	switch {
	case t.connObtained.Load():
		return processed
	case t.connRequested.Load(), isDialError(err): // not every RoundTripper reports to a trace
		return unsent
	}
	return processed
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}
