package httpmw_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// A response that began behind the middleware's back would lack the headers.
func TestEveryMethodOfTheServersWriterBeginsTheResponse(t *testing.T) {
	long := strings.Repeat("x", 10_000) // more than the server holds back
	limit := newLimit(newNode(t), bucket.MustRule("rule", "100/hour"), everybody)
	for name, begin := range map[string]func(http.ResponseWriter){
		"WriteHeader": func(w http.ResponseWriter) { w.WriteHeader(http.StatusOK) },
		"Write":       func(w http.ResponseWriter) { _, _ = w.Write([]byte(long)) },
		"WriteString": func(w http.ResponseWriter) { _, _ = w.(io.StringWriter).WriteString(long) },
		"ReadFrom":    func(w http.ResponseWriter) { _, _ = w.(io.ReaderFrom).ReadFrom(strings.NewReader(long)) },
		"Flush":       func(w http.ResponseWriter) { w.(http.Flusher).Flush() },
		"FlushError":  func(w http.ResponseWriter) { _ = http.NewResponseController(w).Flush() },
	} {
		server := httptest.NewServer(limit(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { begin(w) })))
		t.Cleanup(server.Close)
		response, err := server.Client().Get(server.URL)
		setup.Must(t, err)
		response.Body.Close()
		if response.Header.Get("RateLimit") == "" {
			t.Errorf("%s: the header is %v, want RateLimit", name, response.Header)
		}
	}
}

// methodsOf returns the optional methods that w has.
func methodsOf(w http.ResponseWriter) []string {
	optional := []string{"CloseNotify", "EnableFullDuplex", "Flush", "FlushError", "Hijack", "Push", "ReadFrom", "SetReadDeadline", "SetWriteDeadline", "WriteString"}
	return slices.DeleteFunc(optional, func(name string) bool { return !reflect.ValueOf(w).MethodByName(name).IsValid() })
}

// ginLike has the optional methods of gin's writer.
type ginLike struct {
	*httptest.ResponseRecorder
	http.Hijacker
}

func (ginLike) CloseNotify() <-chan bool { return nil }

// A writer that has one method more than a common kind must not lose it.
func TestHandlerGetsTheMethodsOfAFrameworksWriter(t *testing.T) {
	type (
		errorFlusher interface{ FlushError() error }
		duplexer     interface{ EnableFullDuplex() error }
		deadliner    interface {
			SetReadDeadline(time.Time) error
			SetWriteDeadline(time.Time) error
		}
		withReadFrom struct {
			ginLike
			io.ReaderFrom
		}
		withPush struct {
			ginLike
			http.Pusher
		}
		withFlushError struct {
			ginLike
			errorFlusher
		}
		withDuplex struct {
			ginLike
			duplexer
		}
		withDeadlines struct {
			ginLike
			deadliner
		}
	)
	limit, base := newLimit(newNode(t), bucket.MustRule("rule", "100/hour"), everybody), ginLike{ResponseRecorder: httptest.NewRecorder()}
	for _, original := range []http.ResponseWriter{
		base, withReadFrom{ginLike: base}, withPush{ginLike: base}, withFlushError{ginLike: base}, withDuplex{ginLike: base}, withDeadlines{ginLike: base},
	} {
		var got []string
		limit(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { got = methodsOf(w) })).ServeHTTP(original, httptest.NewRequest("GET", "/", nil))
		if want := methodsOf(original); !slices.Equal(got, want) {
			t.Errorf("%T: the handler's writer has %v, want %v", original, got, want)
		}
	}
}

func TestHandlerGetsTheMethodsOfTheServersWriter(t *testing.T) {
	limit := newLimit(newNode(t), bucket.MustRule("rule", "100/hour"), everybody)
	for _, isHTTP2 := range []bool{false, true} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(original http.ResponseWriter, r *http.Request) {
			limit(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if got, want := methodsOf(w), methodsOf(original); !slices.Equal(got, want) {
					t.Errorf("%s: the handler's writer has %v, want %v", r.Proto, got, want)
				}
				if got := w.(interface{ Unwrap() http.ResponseWriter }).Unwrap(); got != original {
					t.Errorf("%s: Unwrap() = %T, want the server's writer", r.Proto, got)
				}
			})).ServeHTTP(original, r)
		}))
		server.EnableHTTP2 = isHTTP2
		server.StartTLS()
		t.Cleanup(server.Close)
		response, err := server.Client().Get(server.URL)
		setup.Must(t, err)
		response.Body.Close()
	}
}
