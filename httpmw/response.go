package httpmw

import (
	"bufio"
	"io"
	"net"
	"net/http"
)

// response is the ResponseWriter of a handler. Just before the header of the final response is sent,
// the response settles the charges and sets the fields about limits. So the fields show the final
// state, and replace the fields that a reverse proxy has copied from another service.
type response struct {
	http.ResponseWriter
	request   *request // nil for the writer of a refusal
	status    int      // for a handler that doesn't call WriteHeader
	committed bool
}

// commit does the work before the header is sent. No lock is necessary, because only one goroutine
// at a time may use a ResponseWriter of net/http.
func (w *response) commit(status int) {
	if w.committed {
		return
	}
	w.committed = true
	if w.request != nil {
		w.request.beginResponse(status, w.Header())
	}
}

func (w *response) WriteHeader(status int) {
	if status >= 200 || status == http.StatusSwitchingProtocols { // a smaller status is informational
		w.commit(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

// writeHeader sends the header if the handler has not done so.
func (w *response) writeHeader() {
	if !w.committed {
		w.WriteHeader(w.status)
	}
}

func (w *response) Write(b []byte) (int, error) {
	w.writeHeader()
	return w.ResponseWriter.Write(b)
}

// WriteString implements io.StringWriter.
func (w *response) WriteString(s string) (int, error) {
	w.writeHeader()
	return io.WriteString(w.ResponseWriter, s)
}

// ReadFrom lets io.Copy give a file to the original writer, which may send the file without a copy
// in memory. The first bytes go through Write, so the status stays open if r fails at once.
func (w *response) ReadFrom(r io.Reader) (n int64, err error) {
	const first = 512               // net/http detects the content type by so many bytes
	plain := struct{ io.Writer }{w} // without this method
	if !w.committed {
		n, err = io.Copy(plain, io.LimitReader(r, first))
		if err != nil || n < first {
			return n, err
		}
	}
	rest, err := io.Copy(w.ResponseWriter, r)
	return n + rest, err
}

// FlushError is for http.ResponseController.
func (w *response) FlushError() error {
	w.writeHeader()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// CloseNotify implements http.CloseNotifier, which gin's Context.Stream needs.
func (w *response) CloseNotify() <-chan bool {
	//lint:ignore SA1019 the original writer may have this method only
	if n, ok := w.ResponseWriter.(http.CloseNotifier); ok {
		return n.CloseNotify()
	}
	return make(chan bool)
}

// Push implements http.Pusher.
func (w *response) Push(target string, opts *http.PushOptions) error {
	if p, ok := w.ResponseWriter.(http.Pusher); ok {
		return p.Push(target, opts)
	}
	return http.ErrNotSupported
}

// Unwrap is for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Handlers look for the methods Flush and Hijack, and do something else without them. So the writer
// has the same of these methods as the original writer.
type (
	flushing  struct{ *response }
	hijacking struct{ *response }
	both      struct{ flushing }
)

func (w *response) withMethods() http.ResponseWriter {
	var canFlush, canHijack bool
	for inner := w.ResponseWriter; inner != nil; inner = unwrap(inner) { // as http.ResponseController does
		if _, ok := inner.(http.Flusher); ok {
			canFlush = true
		}
		if _, ok := inner.(http.Hijacker); ok {
			canHijack = true
		}
	}
	switch {
	case canFlush && canHijack:
		return both{flushing{w}}
	case canFlush:
		return flushing{w}
	case canHijack:
		return hijacking{w}
	}
	return w
}

// unwrap returns the writer inside of w, or nil.
func unwrap(w http.ResponseWriter) http.ResponseWriter {
	if outer, ok := w.(interface{ Unwrap() http.ResponseWriter }); ok {
		return outer.Unwrap()
	}
	return nil
}

// Flush implements http.Flusher.
func (w flushing) Flush() { _ = w.FlushError() }

// Hijack implements http.Hijacker.
func (w hijacking) Hijack() (net.Conn, *bufio.ReadWriter, error) { return w.hijack() }

// Hijack implements http.Hijacker.
func (w both) Hijack() (net.Conn, *bufio.ReadWriter, error) { return w.hijack() }

func (w *response) hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil || w.committed {
		return conn, rw, err
	}
	w.committed = true
	if w.request != nil {
		w.request.hijacked(w.Header())
	}
	return conn, rw, nil
}
