package main

import (
	"os"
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
