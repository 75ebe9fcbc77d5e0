package dashboard

import (
	"slices"
	"sync"
	"time"
)

// maxEvents is the number of events that are kept.
const maxEvents = 200

// event is a line of the page's log.
type event struct {
	ID   int64  `json:"id"` // sequence number, starting at 1
	Time int64  `json:"t"`  // milliseconds since New
	Kind string `json:"kind"`
	Text string `json:"text"`
}

// events holds the latest events. The zero value is empty, and safe for concurrent use.
type events struct {
	mu     sync.Mutex
	list   []event
	lastID int64 // ID of the newest event
}

func (e *events) add(at time.Duration, kind, text string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lastID++
	e.list = append(e.list, event{e.lastID, at.Milliseconds(), kind, text})
	if len(e.list) > maxEvents {
		e.list = e.list[1:]
	}
}

// after returns the events whose ID is greater than id.
func (e *events) after(id int64) []event {
	e.mu.Lock()
	defer e.mu.Unlock()
	newer := int(min(e.lastID-id, int64(len(e.list))))
	return slices.Clone(e.list[len(e.list)-newer:])
}
