package grpcmw_test

import (
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// fake is a Limiter with a fixed decision that records its calls of Take and Wait. The other
// methods are those of the Limiter inside.
type fake struct {
	bucket.Limiter
	d   bucket.Decision
	err error

	mu    sync.Mutex
	takes []take
}

// take has the arguments of a call of Take.
type take struct {
	rule   string
	key    string
	tokens int64
}

func (f *fake) Take(_ context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.takes = append(f.takes, take{rule.Name(), key, tokens})
	return f.d, f.err
}

func (f *fake) Wait(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	return f.Take(ctx, rule, key, tokens)
}

// check compares the calls since the last check.
func (f *fake) check(t *testing.T, want ...take) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.takes, want) {
		t.Errorf("got the calls %v, want %v", f.takes, want)
	}
	f.takes = nil
}

var allowed = bucket.Decision{Allowed: true, Limit: bucket.Limit{Count: 10, Per: time.Minute}, Remaining: 9, ResetAfter: 6 * time.Second}

// everybody gives all calls the same key.
var everybody = grpcmw.Const("everybody")

// newNode starts a standalone node for one test. In a synctest bubble the node has simulated time.
func newNode(t *testing.T) *cluster.Node { return setup.Node(t, cluster.Config{}) }

// newLimit returns a Limits with one rule.
func newLimit(l bucket.Limiter, rule *bucket.Rule, key grpcmw.Key, opts ...grpcmw.Option) *grpcmw.Limits {
	return grpcmw.New(l, key).With(rule, opts...)
}

// service is a server whose methods a test can replace.
type service struct {
	testgrpc.UnimplementedTestServiceServer
	unary  func(context.Context) error
	duplex func(testgrpc.TestService_FullDuplexCallServer) error
}

func (s service) UnaryCall(ctx context.Context, _ *testgrpc.SimpleRequest) (*testgrpc.SimpleResponse, error) {
	if s.unary != nil {
		if err := s.unary(ctx); err != nil {
			return nil, err
		}
	}
	return &testgrpc.SimpleResponse{}, nil
}

func (s service) EmptyCall(context.Context, *testgrpc.Empty) (*testgrpc.Empty, error) {
	return &testgrpc.Empty{}, nil
}

// StreamingInputCall answers with the number of messages.
func (s service) StreamingInputCall(stream testgrpc.TestService_StreamingInputCallServer) error {
	for n := int32(0); ; n++ {
		if _, err := stream.Recv(); err != nil {
			return stream.SendAndClose(&testgrpc.StreamingInputCallResponse{AggregatedPayloadSize: n})
		}
	}
}

// StreamingOutputCall answers each of the request's parameters.
func (s service) StreamingOutputCall(request *testgrpc.StreamingOutputCallRequest, stream testgrpc.TestService_StreamingOutputCallServer) error {
	for range request.ResponseParameters {
		if err := stream.Send(&testgrpc.StreamingOutputCallResponse{}); err != nil {
			return err
		}
	}
	return nil
}

// FullDuplexCall answers each message.
func (s service) FullDuplexCall(stream testgrpc.TestService_FullDuplexCallServer) error {
	if s.duplex != nil {
		return s.duplex(stream)
	}
	for {
		if _, err := stream.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := stream.Send(&testgrpc.StreamingOutputCallResponse{}); err != nil {
			return err
		}
	}
}

// listener gives all connections the same remote address.
type listener struct {
	*bufconn.Listener
	peer net.Addr
}

type conn struct {
	net.Conn
	peer net.Addr
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return conn{c, l.peer}, err
}

func (c conn) RemoteAddr() net.Addr { return c.peer }

var peerAddress = &net.TCPAddr{IP: net.IPv4(203, 0, 113, 7), Port: 4711}

// start runs a server on an in-memory network until the end of the test.
func start(t *testing.T, register func(*grpc.Server), server []grpc.ServerOption, client ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	c, stop, err := listen(register, server, client...)
	setup.Must(t, err)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// listen runs a server until stop is called.
func listen(register func(*grpc.Server), server []grpc.ServerOption, client ...grpc.DialOption) (c *grpc.ClientConn, stop func() error, err error) {
	l := listener{bufconn.Listen(1 << 16), peerAddress}
	client = append(client,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }))
	if c, err = grpc.NewClient("passthrough:///memory", client...); err != nil {
		return nil, nil, err
	}
	// A canceled call returns to its client while the server still refunds it. Stop must wait for
	// that, or the test would close the node and end with the handler running.
	s := grpc.NewServer(append(server, grpc.WaitForHandlers(true))...)
	register(s)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	return c, func() error {
		err := c.Close()
		s.Stop()
		return errors.Join(err, <-served)
	}, nil
}

// serve starts a server with the limit.
func serve(t *testing.T, limit *grpcmw.Limits, s service, client ...grpc.DialOption) testgrpc.TestServiceClient {
	t.Helper()
	return testgrpc.NewTestServiceClient(start(t, func(r *grpc.Server) { testgrpc.RegisterTestServiceServer(r, s) }, []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(recoverUnary, limit.Unary()),
		grpc.ChainStreamInterceptor(recoverStream, limit.Stream()),
	}, client...))
}

func recoverUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (response any, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = status.Errorf(codes.Unknown, "panic: %v", p)
		}
	}()
	return handler(ctx, request)
}

func recoverStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = status.Errorf(codes.Unknown, "panic: %v", p)
		}
	}()
	return handler(server, stream)
}

// result is the result of a unary call for the client.
type result struct {
	header, trailer metadata.MD
	err             error
}

func call(ctx context.Context, c testgrpc.TestServiceClient) (r result) {
	_, r.err = c.UnaryCall(ctx, &testgrpc.SimpleRequest{}, grpc.Header(&r.header), grpc.Trailer(&r.trailer))
	return r
}

// intercept sends a unary call through the limits, without a server.
func intercept(ctx context.Context, limits *grpcmw.Limits, method string) error {
	_, err := limits.Unary()(ctx, nil, &grpc.UnaryServerInfo{FullMethod: method}, func(context.Context, any) (any, error) { return nil, nil })
	return err
}

func checkCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if got := status.Code(err); got != want {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}

// fieldNames are the names that the interceptors set.
var fieldNames = []string{"ratelimit", "ratelimit-policy", "retry-after", "grpc-retry-pushback-ms"}

// checkFields compares the fields in the order of fieldNames. "" stands for a missing field.
func checkFields(t *testing.T, md metadata.MD, want ...string) {
	t.Helper()
	for i, name := range fieldNames {
		var w []string
		if i < len(want) && want[i] != "" {
			w = []string{want[i]}
		}
		if got := md.Get(name); !reflect.DeepEqual(got, w) {
			t.Errorf("%s: got %q, want %q", name, got, w)
		}
	}
}

// details returns the details of a status.
func details(t *testing.T, err error) (retry *errdetails.RetryInfo, quota *errdetails.QuotaFailure) {
	t.Helper()
	for _, d := range status.Convert(err).Details() {
		switch d := d.(type) {
		case *errdetails.RetryInfo:
			retry = d
		case *errdetails.QuotaFailure:
			quota = d
		default:
			t.Errorf("a detail of type %T", d)
		}
	}
	return retry, quota
}

// checkDenial checks that the limit has denied the call, and returns the time of RetryInfo, or -1
// without RetryInfo.
func checkDenial(t *testing.T, err error, rule, limit string) time.Duration {
	t.Helper()
	checkCode(t, err, codes.ResourceExhausted)
	retry, quota := details(t, err)
	if v := quota.GetViolations(); len(v) != 1 || v[0].Subject != rule || v[0].Description != limit {
		t.Errorf("got %v, want a violation of %q by %q", quota, rule, limit)
	}
	if retry == nil {
		return -1
	}
	return retry.RetryDelay.AsDuration()
}

// newStatus returns an error for a handler.
func newStatus(code codes.Code) error { return status.Error(code, "by the handler") }

// valueOf returns the only value of a name, or "".
func valueOf(md metadata.MD, name string) string {
	if v := md.Get(name); len(v) == 1 {
		return v[0]
	}
	return ""
}

// sendHeader sends the header without the methods of the stream, as another wrapper may do.
func sendHeader(ctx context.Context, md metadata.MD) error { return grpc.SendHeader(ctx, md) }
