package dashboard

import (
	"fmt"
	"net/http"
	"sync"
	"time"
)

const (
	maxStreams = 64 // maximum number of connected browsers
	// writeTimeout is the longest time for sending a message to a browser.
	writeTimeout = 10 * time.Second
	// pingInterval is the time after which a silent stream gets an empty message.
	pingInterval = 15 * time.Second
)

// latestUpdate holds the most recent update as JSON, and wakes the streams when it changes.
type latestUpdate struct {
	mu      sync.Mutex
	update  []byte
	version int64
	changed chan struct{} // closed, and replaced, at each new update
}

func newLatestUpdate() *latestUpdate { return &latestUpdate{changed: make(chan struct{})} }

func (l *latestUpdate) set(update []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.update = update
	l.version++
	close(l.changed)
	l.changed = make(chan struct{})
}

// get returns the last update with its version, and a channel that the next update closes.
func (l *latestUpdate) get() (update []byte, version int64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.update, l.version, l.changed
}

// stream sends server-sent events to a browser: first the last minute of the chart, then updates
// and log events as they occur. A slow browser skips to the latest update. stream also starts the
// load if none is running.
func (d *Dashboard) stream(w http.ResponseWriter, r *http.Request) {
	if d.browsers.Add(1) > maxStreams {
		d.browsers.Add(-1)
		writeError(w, http.StatusServiceUnavailable, fmt.Sprintf("this page is already open in %d browsers", maxStreams))
		return
	}
	defer d.browsers.Add(-1)
	d.ensureLoad()
	s := eventWriter{w: w, control: http.NewResponseController(w)}
	_ = s.control.SetReadDeadline(time.Time{}) // the stream may last forever
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	s.send("chart", d.chart.json())
	var lastVersion, lastEvent int64
	for s.err == nil {
		update, version, changed := d.latest.get()
		if version > lastVersion {
			lastVersion = version
			s.send("update", update)
		}
		if events := d.events.after(lastEvent); len(events) > 0 {
			lastEvent = events[len(events)-1].ID
			s.send("events", encode(events))
		}
		s.flush()
		select {
		case <-changed:
		case <-time.After(pingInterval):
			s.send("ping", []byte("null"))
		case <-r.Context().Done():
			return
		case <-d.ctx.Done():
			return
		}
	}
}

// eventWriter writes messages until an error occurs.
type eventWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
	err     error
}

// send writes a message. data must not contain line breaks.
func (s *eventWriter) send(name string, data []byte) {
	if s.err != nil {
		return
	}
	if s.err = s.control.SetWriteDeadline(time.Now().Add(writeTimeout)); s.err == nil {
		_, s.err = fmt.Fprintf(s.w, "event: %s\ndata: %s\n\n", name, data)
	}
}

func (s *eventWriter) flush() {
	if s.err == nil {
		s.err = s.control.Flush()
	}
}
