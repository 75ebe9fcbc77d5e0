// Package errno recognizes the errors of sockets on all platforms:
//
//	if errno.Is(err, syscall.ECONNREFUSED) { ... }
//
// On Windows, errors.Is doesn't match such a constant, because Winsock has its own numbers.
package errno

import (
	"errors"
	"syscall"
)

// Is reports whether err matches target, or is Winsock's equivalent of target.
func Is(err, target error) bool {
	number, _ := errors.AsType[syscall.Errno](err)
	switch number { // no other platform uses these numbers
	case 10024: // WSAEMFILE
		err = syscall.EMFILE
	case 10048: // WSAEADDRINUSE
		err = syscall.EADDRINUSE
	case 10053: // WSAECONNABORTED, which follows a write to a connection that the peer has closed
		err = syscall.EPIPE
	case 10054: // WSAECONNRESET
		err = syscall.ECONNRESET
	case 10061: // WSAECONNREFUSED
		err = syscall.ECONNREFUSED
	}
	return errors.Is(err, target)
}
