package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	"github.com/labstack/echo/v4"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// loginLimit returns a limit of 5 failed logins, and its log.
func loginLimit(t *testing.T) (*httpmw.Limits, *strings.Builder) {
	log := new(strings.Builder)
	limits := httpmw.New(newNode(t), httpmw.ClientIP(), httpmw.Log(slog.New(slog.NewTextHandler(log, nil))))
	return limits.Rule("login", "5/hour", httpmw.OnlyStatus(http.StatusUnauthorized)), log
}

// checkLogins wants good logins to be free, if the limit can see them, and 5 guesses of 50 to get
// through.
func checkLogins(t *testing.T, seesGood bool, try func(password string) (status int)) {
	t.Helper()
	for i := 0; seesGood && i < 20; i++ {
		if status := try("right"); status != 200 {
			t.Fatalf("status of good login %d = %d, want 200", i, status)
		}
	}
	got := map[int]int{}
	for range 50 {
		got[try("wrong")]++
	}
	if got[401] != 5 || got[429] != 45 {
		t.Errorf("status counts of 50 guesses = %v, want map[401:5 429:45]", got)
	}
}

// post returns a function that sends passwords to /login.
func post(h http.Handler) func(string) int {
	return func(password string) int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/login?"+password, nil))
		return w.Code
	}
}

func postToFiber(t *testing.T, app *fiber.App) func(string) int {
	return func(password string) int {
		response, err := app.Test(httptest.NewRequest("POST", "/login?"+password, nil), fiber.TestConfig{})
		setup.Must(t, err)
		defer response.Body.Close()
		return response.StatusCode
	}
}

func fiberLogin(c fiber.Ctx) error {
	if string(c.Request().URI().QueryString()) != "right" {
		return fiber.ErrUnauthorized
	}
	return c.SendString("welcome")
}

// In every framework a client gets 5 guesses. Where the limit can't see the status, the log says
// so.
func TestLoginsInFrameworks(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for name, x := range map[string]struct {
		route           func(*httpmw.Limits) (try func(string) int)
		seesGood, warns bool
	}{
		"net/http": {seesGood: true, route: func(l *httpmw.Limits) func(string) int { return post(l.Wrap(http.HandlerFunc(logsIn))) }},
		"chi": {seesGood: true, route: func(l *httpmw.Limits) func(string) int {
			r := chi.NewRouter()
			r.With(l.Wrap).Post("/login", logsIn)
			return post(r)
		}},
		"echo, with a returned error": {seesGood: true, warns: true, route: func(l *httpmw.Limits) func(string) int {
			e := echo.New()
			e.POST("/login", func(c echo.Context) error {
				if c.QueryString() != "right" {
					return echo.ErrUnauthorized
				}
				return c.NoContent(http.StatusOK)
			}, echo.WrapMiddleware(l.Wrap))
			return post(e)
		}},
		"gin, with a middleware for errors": {seesGood: true, warns: true, route: func(l *httpmw.Limits) func(string) int {
			r := gin.New()
			r.Use(func(c *gin.Context) {
				c.Next()
				if len(c.Errors) > 0 {
					c.Status(http.StatusUnauthorized)
				}
			})
			r.POST("/login", ginmw.Middleware(l), func(c *gin.Context) {
				if c.Request.URL.RawQuery != "right" {
					_ = c.Error(errors.New("wrong"))
					return
				}
				c.String(http.StatusOK, "welcome")
			})
			return post(r)
		}},
		"Fiber, as a middleware": {warns: true, route: func(l *httpmw.Limits) func(string) int {
			app := fiber.New()
			app.Post("/login", adaptor.HTTPMiddleware(l.Wrap), fiberLogin)
			return postToFiber(t, app)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			limits, log := loginLimit(t)
			checkLogins(t, x.seesGood, x.route(limits))
			if strings.Contains(log.String(), "stays charged") != x.warns {
				t.Errorf("log = %q, want a warning that a request stays charged: %t", log, x.warns)
			}
		})
	}
}

// serveH2C starts a server for HTTP/1 and for HTTP/2 without TLS, and returns it with a client for
// HTTP/2.
func serveH2C(t *testing.T, h http.Handler) (*httptest.Server, *http.Client) {
	server := httptest.NewUnstartedServer(h)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	return server, &http.Client{Transport: transport}
}

type text = wrapperspb.StringValue

func checkPassword(ctx context.Context, password string) error {
	if password != "right" {
		return connect.NewError(connect.CodeUnauthenticated, errors.New("wrong"))
	}
	httpmw.SetCost(ctx, 0)
	return nil
}

// The client chooses the protocol, and in most of them the HTTP status is always 200. It gets 5
// guesses in all of them. Where the status is in the body, good logins are free only if the handler
// says so.
func TestLoginsInConnect(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle("/s/Unary", connect.NewUnaryHandler("/s/Unary", func(ctx context.Context, r *connect.Request[text]) (*connect.Response[text], error) {
		return connect.NewResponse(&text{}), checkPassword(ctx, r.Msg.Value)
	}, connect.WithIdempotency(connect.IdempotencyNoSideEffects)))
	mux.Handle("/s/Stream", connect.NewServerStreamHandler("/s/Stream", func(ctx context.Context, r *connect.Request[text], s *connect.ServerStream[text]) error {
		return errors.Join(s.Send(&text{Value: "checking"}), checkPassword(ctx, r.Msg.Value))
	}))
	statuses := map[connect.Code]int{connect.CodeUnauthenticated: 401, connect.CodeResourceExhausted: 429}
	for protocol, options := range map[string][]connect.ClientOption{
		"Connect":          nil,
		"Connect with GET": {connect.WithHTTPGet(), connect.WithIdempotency(connect.IdempotencyNoSideEffects)},
		"Connect in JSON":  {connect.WithProtoJSON()},
		"gRPC":             {connect.WithGRPC()},
		"gRPC-Web":         {connect.WithGRPCWeb()},
	} {
		for _, method := range []string{"Unary", "Stream"} {
			logIn := func(t *testing.T, limits *httpmw.Limits) func(string) int {
				server, h2 := serveH2C(t, limits.Wrap(mux))
				client := connect.NewClient[text, text](h2, server.URL+"/s/"+method, options...)
				return func(password string) int {
					if err := callConnect(t.Context(), client, method, password); err != nil {
						return statuses[connect.CodeOf(err)]
					}
					return 200
				}
			}
			t.Run(fmt.Sprint(protocol, ", ", method), func(t *testing.T) {
				isUnaryConnect := strings.HasPrefix(protocol, "Connect") && method == "Unary"
				limits, _ := loginLimit(t)
				checkLogins(t, protocol == "gRPC" || isUnaryConnect, logIn(t, limits))
				checkLogins(t, true, logIn(t, httpmw.New(newNode(t), httpmw.ClientIP()).Rule("login", "5/hour", httpmw.CostByHandler(), httpmw.Cost(1))))
			})
		}
	}
}

func callConnect(ctx context.Context, client *connect.Client[text, text], method, password string) error {
	request := connect.NewRequest(&text{Value: password})
	if method == "Unary" {
		_, err := client.CallUnary(ctx, request)
		return err
	}
	stream, err := client.CallServerStream(ctx, request)
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
	}
	return stream.Err()
}

// A client can't get its token back by a timeout that ends the delay after a wrong password.
func TestTimeoutOfConnect(t *testing.T) {
	var guesses atomic.Int64
	limits, _ := loginLimit(t)
	h := limits.Wrap(connect.NewUnaryHandler("/s/Unary", func(ctx context.Context, _ *connect.Request[text]) (*connect.Response[text], error) {
		guesses.Add(1)
		<-ctx.Done()
		return nil, ctx.Err()
	}))
	for range 20 {
		r := httptest.NewRequest("POST", "/s/Unary", io.NopCloser(strings.NewReader(`"wrong"`)))
		r.Header = http.Header{"Content-Type": {"application/json"}, "Connect-Timeout-Ms": {"20"}}
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
	if n := guesses.Load(); n > 5 {
		t.Errorf("%d guesses reached the handler, want at most 5", n)
	}
}

// The server and the client of grpc-go, with the limit around Server.ServeHTTP.
func TestLoginsInGRPC(t *testing.T) {
	s := grpc.NewServer(grpc.UnaryInterceptor(func(_ context.Context, r any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		if r.(*healthpb.HealthCheckRequest).Service != "right" {
			return nil, status.Error(codes.Unauthenticated, "wrong")
		}
		return &healthpb.HealthCheckResponse{}, nil
	}))
	healthpb.RegisterHealthServer(s, health.NewServer())
	limits, _ := loginLimit(t)
	server, _ := serveH2C(t, limits.Wrap(s))
	conn, err := grpc.NewClient(server.Listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	setup.Must(t, err)
	defer conn.Close()
	checkLogins(t, true, func(password string) int {
		_, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{Service: password})
		return map[codes.Code]int{codes.OK: 200, codes.Unauthenticated: 401, codes.ResourceExhausted: 429}[status.Code(err)]
	})
}
