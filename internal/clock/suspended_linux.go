package clock

import (
	"math"
	"syscall"
	"time"
	"unsafe"
)

// The ids for clock_gettime(2). Only the second clock counts while the machine is suspended.
const (
	clockMonotonic = 1
	clockBoottime  = 7
)

// machineSuspended returns the time for which the machine was suspended since its boot, plus a
// constant. It returns 0 if the kernel doesn't tell.
func machineSuspended() time.Duration {
	best := time.Duration(math.MinInt64)
	for range 3 { // a delay between the two calls makes the result too small
		boot, hasBoot := readClock(clockBoottime)
		monotonic, hasMonotonic := readClock(clockMonotonic)
		if !hasBoot || !hasMonotonic {
			return 0
		}
		best = max(best, boot-monotonic)
	}
	return best
}

func readClock(id uintptr) (time.Duration, bool) {
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, id, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano()), errno == 0
}
