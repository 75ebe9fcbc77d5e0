package web

import (
	"fmt"
	"html/template"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/gorilla/handlers"
	"github.com/klauspost/compress/gzhttp"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"

	"github.com/shoal-dev/shoal/httpmw"
)

type layer = func(http.Handler) http.Handler

// An allowed response has the same status, type and body as without Shoal, and the handler's writer
// loses none of Flush, Hijack and CloseNotify.
func TestAllowedResponsesAreUnchanged(t *testing.T) {
	limits := httpmw.New(newNode(t), httpmw.Const("all"), httpmw.Log(slog.New(slog.DiscardHandler)))
	plain := limits.Rule("plain", "100000/hour")
	byStatus := limits.Rule("by status", "100000/hour", httpmw.OnlyStatus(http.StatusUnauthorized))
	variants := map[string]layer{
		"one limit":  plain.Wrap,
		"two limits": func(h http.Handler) http.Handler { return plain.Wrap(byStatus.Wrap(h)) },
	}
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
		for neighborName, neighbor := range neighbors() {
			t.Run(protocol+" "+neighborName, func(t *testing.T) {
				fetch := newFetcher(t, protocol, neighbor)
				for kind, handler := range handlerKinds() {
					want := fetch(handler)
					for variant, limit := range variants {
						if got := fetch(limit(handler)); got != want {
							t.Errorf("%s behind %s: got %.120v, want %.120v", kind, variant, got, want)
						}
					}
				}
				methods := strings.Fields(fetch(http.HandlerFunc(listMethods)).body)
				for variant, limit := range variants {
					got := fetch(limit(http.HandlerFunc(listMethods))).body
					for _, method := range methods {
						if !strings.Contains(got, method) {
							t.Errorf("the writer behind %s has %q, want %s too", variant, got, method)
						}
					}
				}
			})
		}
	}
}

// neighbors returns common middleware that wraps the ResponseWriter.
func neighbors() map[string]layer {
	trace := otelhttp.NewMiddleware("test")
	timeout := func(h http.Handler) http.Handler { return http.TimeoutHandler(h, time.Hour, "") }
	return map[string]layer{
		"none":                         func(h http.Handler) http.Handler { return h },
		"CompressHandler":              handlers.CompressHandler,
		"LoggingHandler":               func(h http.Handler) http.Handler { return handlers.LoggingHandler(io.Discard, h) },
		"gzhttp":                       func(h http.Handler) http.Handler { return gzhttp.GzipHandler(h) },
		"otelhttp":                     trace,
		"TimeoutHandler":               timeout,
		"otelhttp and CompressHandler": func(h http.Handler) http.Handler { return trace(handlers.CompressHandler(h)) },
		"TimeoutHandler and otelhttp":  func(h http.Handler) http.Handler { return timeout(trace(h)) },
		"handwritten": func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(streamingWriter{w.(streamer)}, r) })
		},
	}
}

type closeNotifier interface{ CloseNotify() <-chan bool }

type streamer interface {
	http.ResponseWriter
	http.Flusher
	closeNotifier
}

// streamingWriter forwards the methods that streams need, and leaves Hijack to
// http.ResponseController.
type streamingWriter struct{ streamer }

func (w streamingWriter) Unwrap() http.ResponseWriter { return w.streamer }

// handlerKinds returns a handler for each common way to write a response.
func handlerKinds() map[string]http.HandlerFunc {
	page := template.Must(template.New("").Parse("<!DOCTYPE html><p>{{.}}</p>"))
	long := strings.Repeat("Fish swim in shoals. ", 500)
	gin.SetMode(gin.ReleaseMode)
	engine := gin.New()
	engine.NoRoute(func(c *gin.Context) {
		c.Status(http.StatusOK)
		events := 0
		c.Stream(func(io.Writer) bool {
			events++
			c.SSEvent("count", events)
			return events < 3
		})
	})
	return map[string]http.HandlerFunc{
		"a short template": func(w http.ResponseWriter, _ *http.Request) { _ = page.Execute(w, "short") },
		"a long template":  func(w http.ResponseWriter, _ *http.Request) { _ = page.Execute(w, long) },
		"a string":         func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>hello") },
		"nothing":          func(http.ResponseWriter, *http.Request) {},
		"no content":       func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) },
		"an error":         http.NotFound,
		"a gin stream":     engine.ServeHTTP,
		"JSON": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, "%q", long)
		},
		"a file": func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(w, r, "page.html", time.Time{}, strings.NewReader(long))
		},
		"a copy": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/csv")
			_, _ = io.Copy(w, struct{ io.Reader }{strings.NewReader(long)})
		},
		"an error after a write": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, "<html>")
			http.Error(w, "failed", http.StatusInternalServerError)
		},
		"an error after a flush": func(w http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(w).Flush()
			http.Error(w, "failed", http.StatusInternalServerError)
		},
		"early hints": func(w http.ResponseWriter, _ *http.Request) {
			if _, canSend := w.(http.Flusher); canSend {
				w.WriteHeader(http.StatusEarlyHints)
			}
			_ = page.Execute(w, "hinted")
		},
		"a hijack": func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				http.Error(w, "can't hijack", http.StatusNotImplemented)
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: 3\r\n\r\nraw")
		},
	}
}

// listMethods responds with the names of the writer's optional methods.
func listMethods(w http.ResponseWriter, _ *http.Request) {
	if _, ok := w.(http.Flusher); ok {
		fmt.Fprintln(w, "Flush")
	}
	if _, ok := w.(http.Hijacker); ok {
		fmt.Fprintln(w, "Hijack")
	}
	if notifier, ok := w.(closeNotifier); ok && notifier.CloseNotify() != nil {
		fmt.Fprintln(w, "CloseNotify")
	}
}

// received is what a client sees of a response. It is zero if the handler has panicked.
type received struct{ status, contentType, body string }

// newFetcher starts a server, and returns a function that gets one response from a handler behind
// the neighbor.
func newFetcher(t *testing.T, protocol string, neighbor layer) func(http.Handler) received {
	mux := http.NewServeMux()
	server := httptest.NewUnstartedServer(neighbor(mux))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // some handlers misuse the writer on purpose
	server.EnableHTTP2 = protocol == "HTTP/2.0"
	server.StartTLS()
	t.Cleanup(server.Close)
	routes := 0
	return func(h http.Handler) received {
		routes++
		path := fmt.Sprint("/", routes)
		mux.Handle(path, h)
		response, err := server.Client().Get(server.URL + path)
		if err != nil {
			return received{}
		}
		defer response.Body.Close()
		if response.Proto != protocol {
			t.Fatalf("protocol = %s, want %s", response.Proto, protocol)
		}
		body, err := io.ReadAll(response.Body)
		if err != nil {
			body = fmt.Append(body, err)
		}
		return received{response.Status, response.Header.Get("Content-Type"), string(body)}
	}
}
