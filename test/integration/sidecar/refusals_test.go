//go:build programs

package sidecar

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/labstack/echo/v4"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// startBalancingNginx starts nginx in front of several servers, with further directives for its
// location. Without max_fails=0, it gives a server up for 10 s after one failure. It sends
// "Connection: close", which is the default of Debian's version.
func startBalancingNginx(t *testing.T, directives string, servers ...string) (url string) {
	return startNginx(t, "upstream app { server "+strings.Join(servers, "; server ")+"; }\n"+
		"server { listen 127.0.0.1:8080; location / { proxy_pass http://app; proxy_set_header Connection close;\n"+directives+"} }")
}

// checkOthers checks that ten other clients are served.
func checkOthers(t *testing.T, url string) {
	t.Helper()
	if got := count(10, func(i int) int { return do(t, "GET", url, "", "X-User", fmt.Sprint("user ", i)) }); got != "map[200:10]" {
		t.Fatalf("status counts of other clients = %s, want map[200:10]", got)
	}
}

// post sends a body for the user "greedy" in parts of the given size, without waiting for the
// response, which it reads meanwhile. It returns the status, or 0 if there is none.
func post(t *testing.T, url string, size, partSize int, headers ...string) int {
	t.Helper()
	address, path, _ := strings.Cut(strings.TrimPrefix(url, "http://"), "/")
	conn, err := net.Dial("tcp", address)
	setup.Must(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(program.WaitTimeout))
	head := append([]string{"POST /" + path + " HTTP/1.1", "Host: shop.example", "X-User: greedy", fmt.Sprint("Content-Length: ", size)}, headers...)
	fmt.Fprint(conn, strings.Join(head, "\r\n"), "\r\n\r\n")
	go func() {
		for range size / partSize {
			conn.Write(make([]byte, partSize))
		}
	}()
	for responses := bufio.NewReader(conn); ; {
		response, err := http.ReadResponse(responses, nil)
		if err != nil {
			return 0
		}
		if response.StatusCode != http.StatusContinue {
			return response.StatusCode
		}
	}
}

// limitedRoutes returns a handler for each way to use the middleware. All deny the user "greedy".
func limitedRoutes(t *testing.T, node *cluster.Node) map[string]http.Handler {
	rule := bucket.MustRule("api", "100000/day")
	setup.Must(t, node.Block(t.Context(), rule, "greedy", time.Hour))
	newLimits := func(opts ...httpmw.Option) *httpmw.Limits {
		return httpmw.New(node, httpmw.Header("X-User"), opts...).With(rule)
	}
	limits, serve := newLimits(), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })

	gin.SetMode(gin.ReleaseMode)
	newGin := func(limits *httpmw.Limits) http.Handler {
		router := gin.New()
		router.Any("/*path", ginmw.Middleware(limits), gin.WrapH(serve))
		return router
	}
	e := echo.New()
	e.Any("/*", echo.WrapHandler(serve), echo.WrapMiddleware(limits.Wrap))
	c := chi.NewRouter()
	c.With(limits.Wrap).Handle("/*", serve)
	call := connect.NewUnaryHandler("/connect", func(context.Context, *connect.Request[emptypb.Empty]) (*connect.Response[emptypb.Empty], error) {
		return connect.NewResponse(&emptypb.Empty{}), nil
	})
	return map[string]http.Handler{
		"plain":   limits.Wrap(serve),
		"gin":     newGin(limits),
		"echo":    e,
		"chi":     c,
		"connect": limits.Wrap(call),
		"refused": newLimits(httpmw.Responses{Refused: func(w http.ResponseWriter, _ *http.Request, _ httpmw.Refusal) { fmt.Fprint(w, "no") }}).Wrap(serve),
		"gin-refused": newGin(newLimits(httpmw.Responses{
			Refused: ginmw.Refused(func(c *gin.Context, why httpmw.Refusal) { c.JSON(why.Status, "no") }),
		})),
		"no-unwrap": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			limits.Wrap(serve).ServeHTTP(struct{ http.ResponseWriter }{w}, r)
		}),
	}
}

// One client over its limit sends uploads to two Go replicas behind a proxy. It gets its refusals,
// and the proxy gives no replica up.
func TestRefusedUploadsHarmNobodyElse(t *testing.T) {
	seed := program.FreeAddress(t)
	var routes map[string]http.Handler
	var replicas []string
	var closing, expecting atomic.Int64 // uploads that could cause a reset
	for _, bind := range []string{seed, "127.0.0.1:0"} {
		node := startNode(t, bind, seed)
		setup.Must(t, node.WaitReady(t.Context()))
		routes = limitedRoutes(t, node)
		mux := http.NewServeMux()
		for name, h := range routes {
			mux.Handle("/"+name, h)
		}
		replica := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Close {
				closing.Add(1)
			}
			if r.Header.Get("Expect") != "" {
				expecting.Add(1)
			}
			mux.ServeHTTP(w, r)
		}))
		defer replica.Close()
		replicas = append(replicas, replica.Listener.Addr().String())
	}
	check := func(t *testing.T, url string, times int, upload func(url string) int) {
		t.Helper()
		for name := range routes {
			if got, want := count(times, func(int) int { return upload(url + name) }), fmt.Sprintf("map[429:%d]", times); got != want {
				t.Errorf("%s: status counts of the uploads = %s, want %s", name, got, want)
			}
			checkOthers(t, url+"plain")
		}
	}
	const connectHeader = "Connect-Protocol-Version: 1"

	t.Run("nginx", func(t *testing.T) {
		url := startBalancingNginx(t, "", replicas...)
		for _, size := range []int{20_000, 900_000, 8_000_000} {
			check(t, url, 4, func(url string) int { return post(t, url, size, size) })
		}
		check(t, url, 4, func(url string) int { return post(t, url, 900_000, 900_000, connectHeader) })
		check(t, url, 2, func(url string) int {
			return post(t, url, 5, 5, "Content-Type: application/grpc+"+strings.Repeat("a", 5000))
		})
		if closing.Load() == 0 {
			t.Error("nginx hasn't sent Connection: close")
		}
	})
	t.Run("nginx without buffering", func(t *testing.T) {
		url := startBalancingNginx(t, "proxy_request_buffering off;", replicas...)
		check(t, url, 50, func(url string) int { return post(t, url, 2000, 1) })
	})
	t.Run("Caddy", func(t *testing.T) {
		site := "{\n}\nhttp://127.0.0.1:8080 {\nreverse_proxy " + strings.Join(replicas, " ") + " {\nfail_duration 10s\n}\n}\n"
		url := startProxy(t, nil, func(dir string, replace func(string) string) []string { return caddyCommand(t, dir, replace(site)) })
		check(t, url, 20, func(url string) int { return post(t, url, 2_000_000, 100_000, "Expect: 100-continue") })
		if expecting.Load() == 0 {
			t.Error("Caddy hasn't passed on Expect")
		}
	})
}
