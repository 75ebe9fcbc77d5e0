package main

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// tcpOverGRPC is the system tcp with a gRPC stream in place of the bare connection. The difference from tcp is
// the cost of gRPC, and one more copy of each frame.
type tcpOverGRPC struct{ tcp }

func (s tcpOverGRPC) serve() (address string, err error) {
	return serveStreams(s.secure, func(_ any, stream grpc.ServerStream) error {
		s.answer(&streamConn{stream: stream})
		return nil
	})
}

func (s tcpOverGRPC) connect(_ context.Context, address string, keys int) (asker, error) {
	conn, err := dialStreams(address, s.secure)
	if err != nil {
		return nil, err
	}
	stream, err := openStream(conn)
	if err != nil {
		return nil, err
	}
	return s.newAsker(&streamConn{stream: stream}, keys), nil
}

// streamConn sends each Write as a message.
type streamConn struct {
	stream interface {
		SendMsg(any) error
		RecvMsg(any) error
	}
}

// Write copies b, because gRPC sends the bytes later.
func (c *streamConn) Write(b []byte) (int, error) {
	return len(b), c.stream.SendMsg(mem.Copy(b, mem.DefaultBufferPool()))
}

// Read reads a whole message. b must have room for the message.
func (c *streamConn) Read(b []byte) (int, error) {
	b = b[:len(b):len(b)]
	if err := c.stream.RecvMsg(&b); err != nil {
		return 0, err
	}
	return len(b), nil
}
