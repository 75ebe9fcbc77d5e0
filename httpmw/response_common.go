package httpmw

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"time"
)

// This file intercepts the two most common kinds of ResponseWriter. Package httpsnoop does the same
// for any kind, but needs up to 20 allocations.

// basicWriter has the optional methods of gin's ResponseWriter.
type basicWriter interface {
	http.ResponseWriter
	http.Flusher
	http.Hijacker
	io.StringWriter
	CloseNotify() <-chan bool
}

// http1Writer has the methods of the ResponseWriter that http.Server uses for HTTP/1.
type http1Writer interface {
	basicWriter
	io.ReaderFrom
	errorFlusher
	connectionController
}

type connectionController interface {
	deadliner
	duplexer
}

type (
	errorFlusher interface{ FlushError() error }
	duplexer     interface{ EnableFullDuplex() error }
	deadliner    interface {
		SetReadDeadline(time.Time) error
		SetWriteDeadline(time.Time) error
	}
)

// commonWriter returns the ResponseWriter for the handler if the original is a basicWriter or an http1Writer,
// and has no further optional methods, which the result would hide. Otherwise it returns nil.
func (w *responseInterceptor) commonWriter() http.ResponseWriter {
	switch original := w.ResponseWriter.(type) {
	case http.Pusher:
	case http1Writer:
		w.common = interceptedHTTP1{interceptedBasic{original, w}, original}
		return &w.common
	case io.ReaderFrom, errorFlusher, deadliner, duplexer:
	case basicWriter:
		w.common.interceptedBasic = interceptedBasic{original, w}
		return &w.common.interceptedBasic
	}
	return nil
}

// interceptedBasic is a basicWriter whose response passes through a responseInterceptor.
type interceptedBasic struct {
	basicWriter
	interceptor *responseInterceptor
}

func (w *interceptedBasic) WriteHeader(status int)            { w.interceptor.WriteHeader(status) }
func (w *interceptedBasic) Write(b []byte) (int, error)       { return w.interceptor.Write(b) }
func (w *interceptedBasic) WriteString(s string) (int, error) { return w.interceptor.Write([]byte(s)) }
func (w *interceptedBasic) Flush()                            { _ = w.interceptor.flush() }
func (w *interceptedBasic) Unwrap() http.ResponseWriter       { return w.basicWriter }

func (w *interceptedBasic) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return w.interceptor.hijack()
}

// interceptedHTTP1 is the same for an http1Writer.
type interceptedHTTP1 struct {
	interceptedBasic
	connectionController
}

func (w *interceptedHTTP1) ReadFrom(r io.Reader) (int64, error) { return w.interceptor.readFrom(r) }
func (w *interceptedHTTP1) FlushError() error                   { return w.interceptor.flush() }
