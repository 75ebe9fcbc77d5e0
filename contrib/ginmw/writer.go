package ginmw

import (
	"bufio"
	"io"
	"net"
	"net/http"

	"github.com/gin-gonic/gin"
)

// writer adapts gin's ResponseWriter to httpmw. In net/http the first status is final, so httpmw settles
// the charges in WriteHeader. In gin the status can change until the response begins, so writer
// withholds the status from httpmw until then. Otherwise, under a limit that counts only failed logins,
// c.Status(200) followed by c.JSON(401, ...) would be a free password guess.
type writer struct {
	gin.ResponseWriter
	limitWriter http.ResponseWriter // httpmw's wrapper around ResponseWriter
	statusSet   bool
	committed   bool
}

// commit passes the status to httpmw. Only the first call has an effect.
func (w *writer) commit() {
	if !w.committed {
		w.committed = true
		w.limitWriter.WriteHeader(w.Status())
	}
}

// hasOutcome reports whether the current status is the handlers' final result. Call it after the
// handlers return.
func (w *writer) hasOutcome(c *gin.Context) bool {
	if w.Written() {
		return true
	}
	abortedWithoutReason := c.IsAborted() && w.Status() < http.StatusBadRequest
	if len(c.Errors) > 0 || abortedWithoutReason {
		return false // an earlier middleware may still answer, with any status
	}
	return w.statusSet || w.Status() != http.StatusOK // gin itself sets 404 and 405
}

func (w *writer) WriteHeader(status int) {
	w.statusSet = w.statusSet || status > 0 // gin passes -1 to mean "keep the status"
	w.ResponseWriter.WriteHeader(status)
}

func (w *writer) WriteHeaderNow() {
	w.commit()
	w.ResponseWriter.WriteHeaderNow()
}

func (w *writer) Write(b []byte) (int, error) {
	w.commit()
	return w.limitWriter.Write(b)
}

func (w *writer) WriteString(s string) (int, error) {
	w.commit()
	return io.WriteString(w.limitWriter, s)
}

func (w *writer) Flush() {
	w.commit()
	w.ResponseWriter.Flush()
}

func (w *writer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(w.limitWriter).Hijack()
	if err == nil {
		w.committed = true
	}
	return conn, rw, err
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *writer) Unwrap() http.ResponseWriter { return w.limitWriter }
