package main

import (
	"os"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Memory is the memory of a process in bytes.
type Memory struct {
	Live     uint64 // the heap after the last garbage collection
	Resident uint64 // according to the operating system; 0 if unknown
}

// memoryWatch keeps the peaks of this process.
type memoryWatch struct {
	mu   sync.Mutex
	peak Memory
}

// watch polls the memory until the end of the process.
func (w *memoryWatch) watch() {
	for range time.Tick(10 * time.Millisecond) {
		now := readMemory()
		w.mu.Lock()
		w.peak = Memory{max(w.peak.Live, now.Live), max(w.peak.Resident, now.Resident)}
		w.mu.Unlock()
	}
}

// reset returns the peaks since the last reset.
func (w *memoryWatch) reset() (peak Memory) {
	now := readMemory()
	w.mu.Lock()
	defer w.mu.Unlock()
	peak, w.peak = w.peak, now
	return peak
}

func readMemory() Memory {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	m := Memory{Live: live[0].Value.Uint64()}
	if b, err := os.ReadFile("/proc/self/statm"); err == nil {
		if fields := strings.Fields(string(b)); len(fields) > 1 {
			pages, _ := strconv.ParseUint(fields[1], 10, 64)
			m.Resident = pages * uint64(os.Getpagesize())
		}
	}
	return m
}
