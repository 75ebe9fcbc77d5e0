//go:build unix

package bounded

import (
	"math"
	"syscall"
)

// fileLimit returns the number of files and sockets that the process may open.
func fileLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxUint64
	}
	return uint64(limit.Cur) // signed on FreeBSD
}
