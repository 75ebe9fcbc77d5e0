package httpapi

import (
	"bytes"
	"net"
	"strconv"
	"sync"
	"time"
)

const (
	// writeTimeout is how long a client may leave its replies unread, once its socket is full.
	writeTimeout = 10 * time.Second
	// fullSize is the size in bytes at which the collected replies are written, even if more calls have arrived.
	fullSize = 16 << 10
)

// replyWriter collects the replies of a stream, and writes them together. It is safe for concurrent use.
//
// The goroutine that adds replies also flushes them, and the stream's reader flushes before it reads more
// input. If a client stops reading, that flush blocks, so the stream accepts no more of the client's calls, and
// unsent replies don't pile up.
type replyWriter struct {
	conn net.Conn
	// spare holds the second of two buffers: flush writes one while replies are added to the other. The channel
	// also serves as a lock, because only the goroutine that has taken the spare buffer may write to conn.
	spare chan []byte

	mu      sync.Mutex
	pending []byte
}

func (w *replyWriter) init(conn net.Conn) {
	w.conn, w.spare = conn, make(chan []byte, 1)
	w.spare <- nil
}

func (w *replyWriter) add(text []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = append(w.pending, text...)
}

// addReply adds the line that answers the call with the given number.
func (w *replyWriter) addReply(number int64, r *reply) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := strconv.AppendInt(append(w.pending, `{"call":`...), number, 10)
	b = strconv.AppendInt(append(b, `,"status":`...), int64(r.status), 10)
	b = append(b, `,"headers":{`...)
	for name, value := range r.headers.all {
		b = append(appendString(append(appendString(b, name), ':'), value), ',')
	}
	b = append(bytes.TrimSuffix(b, []byte(",")), `},"answer":`...)
	w.pending = append(appendJSON(b, r.answer), "}\n"...)
}

func (w *replyWriter) isFull() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.pending) >= fullSize
}

// flush returns when all that was added has been written.
func (w *replyWriter) flush() error {
	empty := <-w.spare
	w.mu.Lock()
	full := w.pending
	w.pending = empty
	w.mu.Unlock()
	reusable := full[:0]
	if cap(reusable) > 2*fullSize { // drop a large buffer, or each stream would keep the memory of its largest burst
		reusable = nil
	}
	defer func() { w.spare <- reusable }()
	if len(full) == 0 {
		return nil
	}
	if err := w.conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := w.conn.Write(full)
	return err
}
