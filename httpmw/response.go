package httpmw

import (
	"bufio"
	"io"
	"net"
	"net/http"

	"github.com/felixge/httpsnoop"
)

// response watches what a handler writes. Just before the header of the final response is sent, the
// response settles the charges and sets the fields about limits. So the fields show the final
// state, and replace the fields that a reverse proxy has copied from another service.
//
// No lock is necessary, because only one goroutine at a time may use a ResponseWriter of net/http.
type response struct {
	http.ResponseWriter
	request   *request // nil for the writer of a refusal
	status    int      // for a handler that doesn't call WriteHeader
	committed bool
}

// writer returns the ResponseWriter for the handler. Handlers look for methods such as Flush and
// Hijack, and do something else without them, so the writer has the methods of the original.
func (w *response) writer() http.ResponseWriter {
	return httpsnoop.Wrap(withControl(w.ResponseWriter), httpsnoop.Hooks{
		WriteHeader: func(httpsnoop.WriteHeaderFunc) httpsnoop.WriteHeaderFunc { return w.WriteHeader },
		Write:       func(httpsnoop.WriteFunc) httpsnoop.WriteFunc { return w.Write },
		ReadFrom:    func(httpsnoop.ReadFromFunc) httpsnoop.ReadFromFunc { return w.readFrom },
		Flush:       func(httpsnoop.FlushFunc) httpsnoop.FlushFunc { return func() { _ = w.flush() } },
		FlushError:  func(httpsnoop.FlushErrorFunc) httpsnoop.FlushErrorFunc { return w.flush },
		Hijack:      func(httpsnoop.HijackFunc) httpsnoop.HijackFunc { return w.hijack },
	})
}

func (w *response) WriteHeader(status int) {
	isFinal := status >= 200 || status == http.StatusSwitchingProtocols // or else informational
	if isFinal && w.commit() {
		w.request.beginResponse(w.ResponseWriter, status)
	}
	w.ResponseWriter.WriteHeader(status)
}

// commit notes that the response begins, and reports whether the request has yet to be told.
func (w *response) commit() (isNews bool) {
	isNews = !w.committed && w.request != nil
	w.committed = true
	return isNews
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

// readFrom lets io.Copy give a file to the original writer, which may send the file without a copy
// in memory. The first bytes go through Write, so the status stays open if r fails at once.
func (w *response) readFrom(r io.Reader) (n int64, err error) {
	const first = 512 // net/http detects the content type by so many bytes
	if !w.committed {
		n, err = io.Copy(w, io.LimitReader(r, first))
		if err != nil || n < first {
			return n, err
		}
	}
	rest, err := io.Copy(w.ResponseWriter, r)
	return n + rest, err
}

func (w *response) flush() error {
	w.writeHeader()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *response) hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil && w.commit() {
		w.request.hijacked(w.Header())
	}
	return conn, rw, err
}

// withControl adds the methods that a wrapper leaves to http.ResponseController. Otherwise the
// controller would unwrap the handler's writer, too, and send the header or hijack the connection
// unnoticed.
func withControl(w http.ResponseWriter) http.ResponseWriter {
	_, isFlusher := w.(http.Flusher)
	_, isHijacker := w.(http.Hijacker)
	if unwrap(w) == nil || isFlusher && isHijacker {
		return w
	}
	for inner := w; inner != nil; inner = unwrap(inner) {
		if _, ok := inner.(http.Hijacker); ok {
			return hijackable{controlled{w}}
		}
	}
	return controlled{w}
}

// unwrap returns the writer inside of w, or nil.
func unwrap(w http.ResponseWriter) http.ResponseWriter {
	if outer, ok := w.(interface{ Unwrap() http.ResponseWriter }); ok {
		return outer.Unwrap()
	}
	return nil
}

type controlled struct{ http.ResponseWriter }

func (w controlled) Flush()                      { _ = w.FlushError() }
func (w controlled) FlushError() error           { return http.NewResponseController(w.ResponseWriter).Flush() }
func (w controlled) Unwrap() http.ResponseWriter { return w.ResponseWriter }

type hijackable struct{ controlled }

func (w hijackable) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(w.ResponseWriter).Hijack()
}
