package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// openTicks returns a file with a tick in each interval. A read waits for the next tick, and
// returns the number of ticks since the last read, a uint64. The timer wakes the process like a
// packet. Go's own timers can be 1 ms late in a process without work, so several requests would
// arrive together. The first tick comes at a random time, so the replicas aren't in step.
func openTicks(interval time.Duration) (io.ReadCloser, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("timerfd_create: %w", err)
	}
	each, first := unix.NsecToTimespec(int64(interval)), unix.NsecToTimespec(int64(1+rand.N(interval)))
	if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Interval: each, Value: first}, nil); err != nil {
		return nil, errors.Join(fmt.Errorf("timerfd_settime: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "timer"), nil
}

// machineCPU returns the time for which the CPUs of this process have been busy so far, with any
// program.
func machineCPU() (time.Duration, error) {
	var mine unix.CPUSet
	if err := unix.SchedGetaffinity(0, &mine); err != nil {
		return 0, fmt.Errorf("sched_getaffinity: %w", err)
	}
	f, err := os.Open("/proc/stat")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return parseStat(f, mine.IsSet)
}

// parseStat adds the busy time of some CPUs, from the lines cpu0, cpu1, ... of /proc/stat. The
// columns of a busy CPU are user, nice, system, irq, softirq, and steal: the time that the
// hypervisor took.
func parseStat(r io.Reader, counts func(cpu int) bool) (busy time.Duration, err error) {
	const unit = 10 * time.Millisecond // on every Linux that Go supports
	found := false
	for lines := bufio.NewScanner(r); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 9 || fields[0] == "cpu" || !strings.HasPrefix(fields[0], "cpu") {
			continue
		}
		cpu, err := strconv.Atoi(strings.TrimPrefix(fields[0], "cpu"))
		if err != nil {
			return 0, fmt.Errorf("/proc/stat: unexpected line %q", fields[0])
		}
		if !counts(cpu) {
			continue
		}
		found = true
		for _, column := range []int{1, 2, 3, 6, 7, 8} {
			n, err := strconv.ParseInt(fields[column], 10, 64)
			if err != nil {
				return 0, fmt.Errorf("/proc/stat: %w", err)
			}
			busy += time.Duration(n) * unit
		}
	}
	if !found {
		return 0, errors.New("/proc/stat: no CPUs")
	}
	return busy, nil
}

// pin keeps this process and all processes that it starts on one CPU. The last CPU is the best,
// because most interrupts go to the first. A CPU mask belongs to a thread, and the Go runtime has
// several threads by now. So pin executes the program again with the new mask. pin returns only
// after an error, or if the process is pinned already.
func pin() error {
	var all, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return err
	}
	if all.Count() == 1 {
		return nil
	}
	last := 0
	for cpu := range len(all) * 64 {
		if all.IsSet(cpu) {
			last = cpu
		}
	}
	one.Set(last)
	program, err := os.Executable()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		return err
	}
	return unix.Exec(program, os.Args, os.Environ())
}
