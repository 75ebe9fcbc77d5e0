package main

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// streamEcho has the lowest cost that a question over gRPC can have: messages as long as Shoal's
// for one request, on a bidirectional stream. The owner decides nothing. Each caller has a stream
// of its own, so streamEcho is meant for a single caller.
type streamEcho struct{ secure bool }

const (
	echoMethod  = "/shoal.bench.Echo/Echo"
	echoRequest = 25 + tcpRequest + 36 // with the header and the rule
	echoAnswer  = 10 + tcpAnswer
	echoWindow  = 4 << 20
)

// bytesCodec sends and receives *[]byte without a format, and also sends a mem.Buffer.
type bytesCodec struct{}

func (bytesCodec) Name() string { return "echo" }

func (bytesCodec) Marshal(v any) (mem.BufferSlice, error) {
	if b, ok := v.(mem.Buffer); ok {
		return mem.BufferSlice{b}, nil
	}
	return mem.BufferSlice{mem.SliceBuffer(*v.(*[]byte))}, nil
}

func (bytesCodec) Unmarshal(data mem.BufferSlice, v any) error {
	b := v.(*[]byte)
	if data.Len() > cap(*b) {
		return fmt.Errorf("a message of %d bytes", data.Len())
	}
	*b = (*b)[:data.Len()]
	data.CopyTo(*b)
	return nil
}

func (s streamEcho) serve() (address string, err error) { return serveStreams(s.secure, echo) }

// serveStreams starts a gRPC server with a single method.
func serveStreams(secure bool, handler grpc.StreamHandler) (address string, err error) {
	creds, err := peerCredentials(secure)
	if err != nil {
		return "", err
	}
	l, err := listen(false) // gRPC adds TLS
	if err != nil {
		return "", err
	}
	server := grpc.NewServer(grpc.Creds(creds), grpc.ForceServerCodecV2(bytesCodec{}),
		grpc.StaticStreamWindowSize(echoWindow), grpc.StaticConnWindowSize(echoWindow))
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "shoal.bench.Echo", HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{{StreamName: "Echo", Handler: handler, ServerStreams: true, ClientStreams: true}},
	}, nil)
	go func() { _ = server.Serve(l) }()
	return l.Addr().String(), nil
}

// echo answers each message of a stream.
func echo(_ any, stream grpc.ServerStream) error {
	in, out := make([]byte, echoRequest), make([]byte, echoAnswer)
	for {
		if err := stream.RecvMsg(&in); err != nil {
			return nil
		}
		if err := stream.SendMsg(&out); err != nil {
			return err
		}
	}
}

func (s streamEcho) connect(_ context.Context, address string, _ int) (asker, error) {
	conn, err := dialStreams(address, s.secure)
	return &echoAsker{conn: conn, free: make(chan *echoStream, maxCallers)}, err
}

// dialStreams connects to a server of serveStreams.
func dialStreams(address string, secure bool) (*grpc.ClientConn, error) {
	creds, err := peerCredentials(secure)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(creds), grpc.WithDisableRetry(),
		grpc.WithStaticStreamWindowSize(echoWindow), grpc.WithStaticConnWindowSize(echoWindow),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(bytesCodec{})))
}

func openStream(conn *grpc.ClientConn) (grpc.ClientStream, error) {
	return conn.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoMethod)
}

type echoAsker struct {
	conn *grpc.ClientConn
	free chan *echoStream
}

type echoStream struct {
	grpc.ClientStream
	out, in []byte
}

func (a *echoAsker) ask(int) error {
	s, err := a.stream()
	if err != nil {
		return err
	}
	if err := s.SendMsg(&s.out); err != nil {
		return err
	}
	if err := s.RecvMsg(&s.in); err != nil {
		return err
	}
	a.free <- s
	return nil
}

// stream returns a free stream, or opens one.
func (a *echoAsker) stream() (*echoStream, error) {
	select {
	case s := <-a.free:
		return s, nil
	default:
	}
	stream, err := openStream(a.conn)
	return &echoStream{stream, make([]byte, echoRequest), make([]byte, echoAnswer)}, err
}
