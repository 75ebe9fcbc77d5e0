package transport

import (
	"math/bits"
	"sync/atomic"
)

// frameSizeClasses is the number of size classes in Traffic.Frames.
const frameSizeClasses = 11

// Meter counts the frames, requests and failures of Peers. The zero value is ready for use, and
// safe for concurrent use.
type Meter struct {
	frames                                     [frameSizeClasses]atomic.Int64
	requests, queueFull, lostStreams, silences atomic.Int64
}

// Traffic is a snapshot of a Meter's counters.
type Traffic struct {
	// Frames counts frames by their number of requests: 1, 2, 3 to 4, 5 to 8, and so on by powers
	// of two. The last class has no upper bound.
	Frames   [frameSizeClasses]int64
	Requests int64 // requests in all frames
	Full     int64 // requests that found the queue full
	Lost     int64 // streams that broke or could not be opened
	Silent   int64 // how often a connected peer was silent for PeerConfig.Silence
}

// Traffic returns the counts so far.
func (m *Meter) Traffic() Traffic {
	t := Traffic{Requests: m.requests.Load(), Full: m.queueFull.Load(), Lost: m.lostStreams.Load(), Silent: m.silences.Load()}
	for i := range t.Frames {
		t.Frames[i] = m.frames[i].Load()
	}
	return t
}

// recordFrame counts a frame of n requests. n must be at least 1.
func (m *Meter) recordFrame(n int) {
	m.frames[min(bits.Len(uint(n-1)), frameSizeClasses-1)].Add(1)
	m.requests.Add(int64(n))
}
