package clock

import (
	"math"
	"syscall"
	"time"
	"unsafe"
)

// Clock IDs for clock_gettime(2). Only clockBoottime advances while the machine is suspended.
const (
	clockMonotonic = 1
	clockBoottime  = 7
)

// machineSuspended returns the time for which the machine was suspended since its boot, plus a
// constant. It returns 0 if a clock can't be read.
func machineSuspended() time.Duration {
	best := time.Duration(math.MinInt64)
	for range 3 { // keep the maximum: a delay between the two reads makes a sample too small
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
