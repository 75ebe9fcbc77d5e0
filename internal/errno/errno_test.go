package errno

import (
	"io"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestIs(t *testing.T) {
	for _, tt := range []struct {
		cause, target error
		want          bool
	}{
		{syscall.Errno(10024), syscall.EMFILE, true},
		{syscall.Errno(10048), syscall.EADDRINUSE, true},
		{syscall.Errno(10053), syscall.EPIPE, true},
		{syscall.Errno(10054), syscall.ECONNRESET, true},
		{syscall.Errno(10061), syscall.ECONNREFUSED, true},
		{syscall.Errno(10061), syscall.ECONNRESET, false},
		{syscall.ECONNREFUSED, syscall.ECONNREFUSED, true},
		{syscall.ECONNREFUSED, syscall.ECONNRESET, false},
		{io.EOF, io.EOF, true},
		{io.EOF, syscall.EPIPE, false},
	} {
		err := &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", tt.cause)}
		if got := Is(err, tt.target); got != tt.want {
			t.Errorf("Is(%q, %q) = %t, want %t", err, tt.target, got, tt.want)
		}
	}
}
