package loadtest

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"sync/atomic"
	"time"
)

// slotsPerPower is the number of slots between a power of two and the next. So a quantile is
// exact to 1/32.
const slotsPerPower = 32

// Latency is a histogram of durations, from a nanosecond to hours. The zero value is empty. A
// Latency is safe for concurrent use.
type Latency struct {
	counts [64 * slotsPerPower]atomic.Int64
	total  atomic.Int64
	max    atomic.Int64
}

// Add records a sample.
func (l *Latency) Add(d time.Duration) {
	ns := max(int64(d), 0)
	l.counts[slotOf(uint64(ns))].Add(1)
	l.total.Add(1)
	l.raiseMax(ns)
}

func (l *Latency) raiseMax(ns int64) {
	for {
		old := l.max.Load()
		if ns <= old || l.max.CompareAndSwap(old, ns) {
			return
		}
	}
}

// Count returns the number of samples.
func (l *Latency) Count() int64 { return l.total.Load() }

// Merge adds all samples of another histogram.
func (l *Latency) Merge(other *Latency) {
	for i := range l.counts {
		n := other.counts[i].Load()
		l.counts[i].Add(n)
		l.total.Add(n)
	}
	l.raiseMax(other.max.Load())
}

// MarshalBinary encodes the histogram for another process.
func (l *Latency) MarshalBinary() ([]byte, error) {
	b := binary.AppendVarint(nil, l.max.Load())
	for i := range l.counts {
		b = binary.AppendVarint(b, l.counts[i].Load())
	}
	return b, nil
}

// UnmarshalBinary replaces the histogram by the result of MarshalBinary.
func (l *Latency) UnmarshalBinary(b []byte) error {
	r := bytes.NewReader(b)
	longest, err := binary.ReadVarint(r)
	total := int64(0)
	for i := 0; i < len(l.counts) && err == nil; i++ {
		var n int64
		n, err = binary.ReadVarint(r)
		l.counts[i].Store(n)
		total += n
	}
	l.max.Store(longest)
	l.total.Store(total)
	return err
}

// slotOf returns the slot of a number. Each number below slotsPerPower has its own slot.
func slotOf(ns uint64) int {
	if ns < slotsPerPower {
		return int(ns)
	}
	shift := bits.Len64(ns) - 6 // ns >> shift is 32 to 63
	return (shift+1)*slotsPerPower + int(ns>>shift) - slotsPerPower
}

// upperEnd returns the largest number of a slot.
func upperEnd(slot int) uint64 {
	if slot < slotsPerPower {
		return uint64(slot)
	}
	shift := slot/slotsPerPower - 1
	return (uint64(slot%slotsPerPower+slotsPerPower)+1)<<shift - 1
}

// Quantile returns the given quantile, in thousandths, or 0 if there are no samples. Quantile(500)
// is the median, and Quantile(1000) the maximum.
func (l *Latency) Quantile(permille int64) time.Duration {
	rank := (l.total.Load()*permille + 999) / 1000
	sum := int64(0)
	for i := range l.counts {
		sum += l.counts[i].Load()
		if sum >= rank && sum > 0 {
			return time.Duration(min(upperEnd(i), uint64(l.max.Load())))
		}
	}
	return time.Duration(l.max.Load())
}
