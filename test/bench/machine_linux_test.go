package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// All replicas begin their load at the same moment. Their requests must not arrive in step, or one
// wake-up of an owner would serve several replicas.
func TestTicksAreNotInStep(t *testing.T) {
	days := map[int64]bool{}
	for range 10 {
		ticks, err := openTicks(1000 * 24 * time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		defer ticks.Close()
		var timer unix.ItimerSpec
		if err := unix.TimerfdGettime(int(ticks.(*os.File).Fd()), &timer); err != nil {
			t.Fatal(err)
		}
		days[timer.Value.Nano()/int64(24*time.Hour)] = true
	}
	if len(days) < 3 {
		t.Errorf("ten timers have their first ticks on the days %v", days)
	}
}

func TestParseStat(t *testing.T) {
	const stat = `cpu  10 0 10 100 5 0 0 0 0 0
cpu0 1 2 3 400 5 6 7 8 0 0
cpu2 100 0 0 1 0 0 0 0 50 0
intr 12 0 0
cpufreq
`
	every := func(int) bool { return true }
	for _, tt := range []struct {
		counts func(int) bool
		want   time.Duration
	}{
		{every, 1270 * time.Millisecond},
		{func(cpu int) bool { return cpu == 2 }, time.Second},
	} {
		if busy, err := parseStat(strings.NewReader(stat), tt.counts); err != nil || busy != tt.want {
			t.Errorf("got %v, %v, want %v", busy, err, tt.want)
		}
	}
	for _, faulty := range []string{"", "cpu 1 2 3 4 5 6 7 8\n", "cpux 1 2 3 4 5 6 7 8\n", "cpu0 1 2 3 4 5 6 7 x\n"} {
		if busy, err := parseStat(strings.NewReader(faulty), every); err == nil {
			t.Errorf("parseStat(%q) = %v, want an error", faulty, busy)
		}
	}
}
