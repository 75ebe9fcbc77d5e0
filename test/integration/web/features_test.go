package web

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/gorilla/mux"
	"github.com/gorilla/websocket"
	"github.com/labstack/echo/v4"

	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// events sends an event, and a second event after the client has read the first.
func events(read <-chan bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		flusher, ok := w.(http.Flusher)
		if !ok {
			http.Error(w, "no streams", http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, "data: 1\n\n")
		flusher.Flush()
		<-read
		fmt.Fprint(w, "data: 2\n\n")
	}
}

// echoes returns the messages of a WebSocket.
func echoes(w http.ResponseWriter, r *http.Request) {
	conn, err := new(websocket.Upgrader).Upgrade(w, r, nil)
	if err != nil {
		return // Upgrade has answered
	}
	defer conn.Close()
	kind, message, err := conn.ReadMessage()
	if err == nil {
		_ = conn.WriteMessage(kind, message)
	}
}

// controls uses http.ResponseController.
func controls(w http.ResponseWriter, r *http.Request) {
	c, later := http.NewResponseController(w), time.Now().Add(time.Hour)
	err := errors.Join(c.SetReadDeadline(later), c.SetWriteDeadline(later))
	if r.ProtoMajor == 1 {
		err = errors.Join(err, c.EnableFullDuplex())
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprint(w, "served")
}

// routes are the handlers of a router, by their paths.
type routes map[string]http.HandlerFunc

// routers build a handler from the routes, with a middleware around each route. The routers of
// other projects have the routes in a sub-router.
var routers = map[string]func(routes routes, limits *httpmw.Limits) http.Handler{
	"net/http": func(routes routes, limits *httpmw.Limits) http.Handler {
		m := http.NewServeMux()
		for path, h := range routes {
			m.Handle(path, limits.Wrap(h))
		}
		return m
	},
	"net/http, below a prefix": func(routes routes, limits *httpmw.Limits) http.Handler {
		below, m := http.NewServeMux(), http.NewServeMux()
		for path, h := range routes {
			below.Handle("/x"+path, limits.Wrap(http.StripPrefix("/x", h)))
			m.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
				r = r.Clone(r.Context())
				r.URL.Path = "/x" + path
				below.ServeHTTP(w, r)
			})
		}
		return m
	},
	"chi": func(routes routes, limits *httpmw.Limits) http.Handler {
		r := chi.NewRouter()
		r.Route("/", func(r chi.Router) {
			r.Use(limits.Wrap)
			for path, h := range routes {
				r.Get(path, h)
			}
		})
		return r
	},
	"gorilla": func(routes routes, limits *httpmw.Limits) http.Handler {
		r := mux.NewRouter()
		below := r.NewRoute().Subrouter()
		below.Use(limits.Wrap)
		for path, h := range routes {
			below.Handle(path, h)
		}
		return r
	},
	"gin": func(routes routes, limits *httpmw.Limits) http.Handler {
		gin.SetMode(gin.ReleaseMode)
		r := gin.New()
		below := r.Group("", ginmw.Middleware(limits))
		for path, h := range routes {
			below.GET(path, gin.WrapF(h))
		}
		return r
	},
	"echo": func(routes routes, limits *httpmw.Limits) http.Handler {
		e := echo.New()
		below := e.Group("", echo.WrapMiddleware(limits.Wrap))
		for path, h := range routes {
			below.GET(path, echo.WrapHandler(h))
		}
		return e
	},
}

// Streams, WebSockets, http.ResponseController, HTTP/2, ReverseProxy, TimeoutHandler and
// StripPrefix work in every router, with the limit outside of the router, inside, and in both
// places.
func TestFeatures(t *testing.T) {
	for name, router := range routers {
		for _, place := range []string{"outside", "inside", "both"} {
			for _, http2 := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %s, HTTP/2 %t", name, place, http2), func(t *testing.T) {
					t.Parallel()
					limits := httpmw.New(newNode(t), httpmw.ClientIP())
					outside, inside := limits.Rule("outside", "9/hour"), limits.Rule("inside", "9/hour")
					switch place {
					case "outside":
						inside = limits
					case "inside":
						outside = limits
					}
					read := make(chan bool)
					service := httptest.NewServer(limits.Rule("service", "5/hour").Wrap(http.HandlerFunc(served)))
					defer service.Close()
					h := outside.Wrap(router(routes{
						"/events": events(read), "/echoes": echoes, "/controls": controls,
						"/proxy":    httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: service.Listener.Addr().String()}).ServeHTTP,
						"/timeout":  http.TimeoutHandler(http.HandlerFunc(served), time.Hour, "").ServeHTTP,
						"/prefix/a": http.StripPrefix("/prefix", http.HandlerFunc(served)).ServeHTTP,
					}, inside))
					server := httptest.NewUnstartedServer(h)
					server.EnableHTTP2 = http2
					server.StartTLS()
					defer server.Close()
					checkEvents(t, server, read)
					for _, path := range []string{"/controls", "/proxy", "/timeout", "/prefix/a"} {
						checkServed(t, server, path)
					}
					if !http2 {
						checkEchoes(t, server)
					}
				})
			}
		}
	}
}

// Every router with a limit works inside of TimeoutHandler and StripPrefix, and behind
// ReverseProxy.
func TestLimitInsideOfFeatures(t *testing.T) {
	for name, router := range routers {
		t.Run(name, func(t *testing.T) {
			limit := httpmw.New(newNode(t), httpmw.ClientIP()).Rule("inside", "1/hour")
			h := router(routes{"/a": served}, limit)
			service := httptest.NewServer(http.StripPrefix("/prefix", http.TimeoutHandler(h, time.Hour, "")))
			defer service.Close()
			proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: service.Listener.Addr().String()})
			for _, want := range []int{200, 429} {
				w := httptest.NewRecorder()
				proxy.ServeHTTP(w, httptest.NewRequest("GET", "/prefix/a", nil))
				if w.Code != want || len(w.Header()["Ratelimit"]) != 1 {
					t.Errorf("got %d %v, want %d", w.Code, w.Header(), want)
				}
			}
		})
	}
}

func get(t *testing.T, server *httptest.Server, path string) *http.Response {
	t.Helper()
	response, err := server.Client().Get(server.URL + path)
	setup.Must(t, err)
	if (response.ProtoMajor == 2) != server.EnableHTTP2 {
		t.Errorf("GET %s used %s, want HTTP/2: %t", path, response.Proto, server.EnableHTTP2)
	}
	if response.StatusCode != http.StatusOK || len(response.Header["Ratelimit"]) != 1 {
		t.Errorf("GET %s = %d %v, want 200 with one RateLimit header", path, response.StatusCode, response.Header)
	}
	return response
}

func checkEvents(t *testing.T, server *httptest.Server, read chan<- bool) {
	t.Helper()
	response := get(t, server, "/events")
	defer response.Body.Close()
	first, err := bufio.NewReader(response.Body).ReadString('\n')
	if first != "data: 1\n" || err != nil {
		t.Errorf("the first event is %q, %v", first, err)
	}
	close(read)
	_, _ = io.Copy(io.Discard, response.Body)
}

func checkServed(t *testing.T, server *httptest.Server, path string) {
	t.Helper()
	response := get(t, server, path)
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); string(body) != "served" || err != nil {
		t.Errorf("GET %s = %q, %v; want served", path, body, err)
	}
}

func checkEchoes(t *testing.T, server *httptest.Server) {
	t.Helper()
	dialer := websocket.Dialer{TLSClientConfig: server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()}
	dialer.TLSClientConfig.NextProtos = nil
	conn, response, err := dialer.Dial("wss"+strings.TrimPrefix(server.URL, "https")+"/echoes", nil)
	if err != nil {
		t.Errorf("no WebSocket: %v, %v", response, err)
		return
	}
	defer conn.Close()
	if err := conn.WriteMessage(websocket.TextMessage, []byte("hello")); err != nil {
		t.Error(err)
	}
	if _, message, err := conn.ReadMessage(); string(message) != "hello" || err != nil {
		t.Errorf("ReadMessage() = %q, %v; want hello", message, err)
	}
}

// gin's Context.Stream needs http.CloseNotifier, with the limit outside or inside, even if the
// charge depends on the response.
func TestGinStream(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	failures := httpmw.New(newNode(t), httpmw.ClientIP()).Rule("failures", "9/hour", httpmw.OnlyStatus(http.StatusNotFound))
	stream := func(c *gin.Context) {
		n := 0
		c.Stream(func(w io.Writer) bool {
			n++
			fmt.Fprintln(w, n)
			return n < 3
		})
	}
	inside, outside := gin.New(), gin.New()
	inside.GET("/", ginmw.Middleware(failures), stream)
	outside.GET("/", stream)
	for name, h := range map[string]http.Handler{"inside": inside, "outside": failures.Wrap(outside)} {
		server := httptest.NewServer(h)
		response := get(t, server, "/")
		body, err := io.ReadAll(response.Body)
		response.Body.Close()
		if string(body) != "1\n2\n3\n" || err != nil || !strings.Contains(response.Header.Get("RateLimit"), ";r=9;") {
			t.Errorf("%s: GET / = %q, %v with headers %v; want the lines 1 to 3, and 9 remaining", name, body, err, response.Header)
		}
		server.Close()
	}
}

// http.TimeoutHandler works inside and outside of a limit. A handler that is given up has still
// charged the limit.
func TestTimeoutHandler(t *testing.T) {
	for name, build := range map[string]func(limit func(http.Handler) http.Handler, h http.Handler) http.Handler{
		"outside": func(limit func(http.Handler) http.Handler, h http.Handler) http.Handler {
			return http.TimeoutHandler(limit(h), time.Minute, "too slow")
		},
		"inside": func(limit func(http.Handler) http.Handler, h http.Handler) http.Handler {
			return limit(http.TimeoutHandler(h, time.Minute, "too slow"))
		},
		"between": func(limit func(http.Handler) http.Handler, h http.Handler) http.Handler {
			return limit(http.TimeoutHandler(limit(h), time.Minute, "too slow"))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			limits := httpmw.New(newNode(t), httpmw.ClientIP()).Rule("api", "2/hour")
			h := build(limits.Wrap, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
			for i, want := range []int{503, 503, 429} {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
				if w.Code != want {
					t.Errorf("%s: status of request %d = %d, want %d", name, i, w.Code, want)
				}
			}
		})
	}
}
