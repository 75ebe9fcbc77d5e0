package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
)

// After Close or CloseWrite, the client sees the end, and nothing more is read for the server. The
// socket closes when the client's does, or after the timeout.
func TestLingeringConn(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for _, tt := range []struct {
		end          func(*lingeringConn) error
		clientCloses bool
	}{{(*lingeringConn).Close, false}, {(*lingeringConn).CloseWrite, true}} {
		client := dial(t, listener.Addr().String())
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		var closes atomic.Int64
		server := &lingeringConn{Conn: accepted, onClosed: func() { closes.Add(1) }}
		if err := errors.Join(tt.end(server), tt.end(server)); err != nil {
			t.Error(err)
		}
		if _, err := io.ReadAll(client); err != nil {
			t.Errorf("the client reads until %v, want EOF", err)
		}
		fmt.Fprint(client, "more")
		if tt.clientCloses {
			client.Close()
		}
		if n, err := server.Read(make([]byte, 1)); n > 0 || !errors.Is(err, net.ErrClosed) {
			t.Errorf("Read() = %d, %v; want net.ErrClosed", n, err)
		}
		await(t, "the socket to close once", func() bool { return closes.Load() == 1 })
	}
}
