// Package logqueue keeps a node from waiting for the user's log handler, which may be slow, hang on
// a full pipe, or call back into the node. The node calls only the handler's Enabled method
// directly. Records go into a queue, which one goroutine drains.
package logqueue

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/shorten"
)

const (
	maxQueuedRecords = 256
	maxLogText       = 4096        // maximum bytes per message or value; fits a stack trace
	flushTimeout     = time.Second // how long Flush waits for the queue to drain
)

// Queue buffers log records. Its goroutine runs only while there are records to write. The zero
// value is ready for use, and safe for concurrent use.
type Queue struct {
	mu      sync.Mutex
	waiting []queuedRecord
	dropped int           // records dropped since the last one was queued
	emptied chan struct{} // closed when the goroutine ends; nil while none runs
}

type queuedRecord struct {
	slog.Record
	handler slog.Handler
}

// Logger returns a logger that writes to l through the queue.
func (q *Queue) Logger(l *slog.Logger) *slog.Logger {
	return bounded.Intercept(l, q.handle)
}

func (q *Queue) add(r queuedRecord) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == maxQueuedRecords {
		q.dropped++
		return
	}
	if q.dropped > 0 {
		r.AddAttrs(slog.Int("dropped_before", q.dropped))
	}
	q.waiting, q.dropped = append(q.waiting, r), 0
	if q.emptied == nil {
		q.emptied = make(chan struct{})
		go q.run()
	}
}

func (q *Queue) run() {
	for r, ok := q.next(); ok; r, ok = q.next() {
		r.write()
	}
}

func (q *Queue) next() (r queuedRecord, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		close(q.emptied)
		q.waiting, q.emptied = nil, nil
		return r, false
	}
	r, q.waiting = q.waiting[0], q.waiting[1:]
	return r, true
}

func (r queuedRecord) write() {
	defer func() { _ = recover() }() // a panic in the user's log handler can't be logged
	_ = r.handler.Handle(context.Background(), r.Record)
}

// Flush waits until the queue is empty, for flushTimeout at most.
func (q *Queue) Flush() {
	q.mu.Lock()
	emptied := q.emptied
	q.mu.Unlock()
	if emptied == nil {
		return
	}
	select {
	case <-emptied:
	case <-time.After(flushTimeout):
	}
}

// handle queues a shortened copy of r for the user's handler.
func (q *Queue) handle(_ context.Context, r slog.Record, handler slog.Handler) error {
	short := slog.NewRecord(r.Time, r.Level, shorten.To(r.Message, maxLogText), r.PC)
	for a := range r.Attrs {
		// Format slices and errors now, because the caller may modify them later.
		if v := a.Value.Resolve(); v.Kind() == slog.KindString || v.Kind() == slog.KindAny {
			a.Value = slog.StringValue(shorten.To(fmt.Sprint(v.Any()), maxLogText))
		}
		short.AddAttrs(a)
	}
	q.add(queuedRecord{short, handler})
	return nil
}
