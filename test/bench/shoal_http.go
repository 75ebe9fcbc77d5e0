package main

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/shoal-dev/shoal/httpmw"
)

// shoalHTTP is shoal behind the middleware: one Wrap with all rules, whose keys are in headers.
// Requests go straight to the handler, without a server.
type shoalHTTP struct{ shoal shoal }

func (s shoalHTTP) join(ctx context.Context, addresses []string, replica int, shape Shape) (asker, error) {
	base, err := s.shoal.startReplica(ctx, addresses, replica, shape)
	if err != nil {
		return nil, err
	}
	a := &httpAsker{keys: base.keys}
	limits := httpmw.New(base.node, httpmw.ClientIP())
	for i, rule := range base.rules {
		a.headers = append(a.headers, fmt.Sprint("X-Key-", i))
		limits = limits.With(rule, httpmw.Header(a.headers[i]))
	}
	a.handler = limits.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if httpmw.FromContext(r.Context()).Decision.Degraded {
			w.WriteHeader(statusDegraded)
			return
		}
		w.WriteHeader(http.StatusOK)
	}))
	a.exchanges.New = func() any {
		return &httpExchange{request: http.Request{Method: http.MethodGet, Header: http.Header{}}, header: http.Header{}}
	}
	return a, nil
}

// statusDegraded is the handler's answer to a request that was admitted without the owner.
const statusDegraded = http.StatusNonAuthoritativeInfo

type httpAsker struct {
	handler   http.Handler
	headers   []string // for each rule, the header with its key
	keys      requestKeys
	exchanges sync.Pool // of *httpExchange, whose allocation is a server's cost, not the limiter's
}

func (a *httpAsker) ask(i int) error {
	e := a.exchanges.Get().(*httpExchange)
	defer a.exchanges.Put(e)
	clear(e.header)
	keys := a.keys.of(i)
	for rule, name := range a.headers {
		e.request.Header[name] = keys[rule : rule+1]
	}
	a.handler.ServeHTTP(e, &e.request)
	switch e.status {
	case http.StatusOK:
		return nil
	case statusDegraded:
		return errDegraded
	}
	return fmt.Errorf("%w with status %d", errDenied, e.status)
}

// httpExchange is a request, and the http.ResponseWriter for it.
type httpExchange struct {
	request http.Request
	header  http.Header
	status  int
}

func (e *httpExchange) Header() http.Header         { return e.header }
func (e *httpExchange) Write(b []byte) (int, error) { return len(b), nil }
func (e *httpExchange) WriteHeader(status int)      { e.status = status }
