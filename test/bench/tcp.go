package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"slices"
	"sync"

	"github.com/shoal-dev/shoal/internal/store"
)

// tcp has Shoal's batches, in frames of the same size, on a bare TCP connection. Deadlines,
// remembered answers and reconnects are left out. With idle, digests and decisions are left out
// as well.
type tcp struct{ secure, idle bool }

// Lengths in bytes, as in package transport, and bounds of a batch in requests.
const (
	tcpHeader   = 30 // gRPC's header and the header of a frame of requests
	tcpRequest  = 36
	tcpAnswer   = 40
	tcpMaxBatch = 1024
	tcpMinBatch = 64 // while another frame is unanswered
)

func (s tcp) serve() (address string, err error) {
	l, err := listen(s.secure)
	if err != nil {
		return "", err
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				s.answer(conn)
			}()
		}
	}()
	return l.Addr().String(), nil
}

// answer answers the frames of a connection until the connection ends.
func (s tcp) answer(conn io.ReadWriter) {
	d := newDecider()
	in := bufio.NewReaderSize(conn, 64<<10)
	frame, reply := make([]byte, tcpHeader+tcpMaxBatch*tcpRequest), make([]byte, tcpHeader+tcpMaxBatch*tcpAnswer)
	for {
		count, err := readFrame(in, frame, tcpRequest)
		if err != nil {
			return
		}
		now := d.now()
		for i := range count {
			v := store.Verdict{Allowed: true}
			if !s.idle {
				r := readRequest(frame[tcpHeader+i*tcpRequest:])
				r.Rule = d.rule
				d.store.Decide(&r, now, &v)
			}
			writeAnswer(reply[tcpHeader+i*tcpAnswer:], &v)
		}
		binary.BigEndian.PutUint32(reply, uint32(count))
		if _, err := conn.Write(reply[:tcpHeader+count*tcpAnswer]); err != nil {
			return
		}
	}
}

// readFrame reads a header and the records that follow. The header begins with their number.
func readFrame(in io.Reader, frame []byte, record int) (count int, err error) {
	if _, err := io.ReadFull(in, frame[:tcpHeader]); err != nil {
		return 0, err
	}
	count = int(binary.BigEndian.Uint32(frame))
	if count > tcpMaxBatch {
		return 0, errors.New("a frame is too long")
	}
	_, err = io.ReadFull(in, frame[tcpHeader:tcpHeader+count*record])
	return count, err
}

// appendRequest appends a record of tcpRequest bytes.
func appendRequest(b []byte, r *store.Request) []byte {
	b = binary.BigEndian.AppendUint64(b, r.Digest.Hi)
	b = binary.BigEndian.AppendUint64(b, r.Digest.Lo)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Tokens))
	return append(b, make([]byte, tcpRequest-24)...)
}

func readRequest(b []byte) store.Request {
	return store.Request{
		Digest: store.Digest{Hi: binary.BigEndian.Uint64(b), Lo: binary.BigEndian.Uint64(b[8:])},
		Tokens: int64(binary.BigEndian.Uint64(b[16:])),
	}
}

func writeAnswer(b []byte, v *store.Verdict) {
	b[0] = 0
	if v.Allowed {
		b[0] = 1
	}
	for i, n := range [...]int64{v.Remaining, int64(v.RetryAfter), int64(v.ResetAfter), v.Charged} {
		binary.BigEndian.PutUint64(b[8+8*i:], uint64(n))
	}
}

func (s tcp) connect(_ context.Context, address string, keys int) (asker, error) {
	conn, err := dial(address, s.secure)
	if err != nil {
		return nil, err
	}
	return s.newAsker(conn, keys), nil
}

func (s tcp) newAsker(conn io.ReadWriter, keys int) *tcpAsker {
	a := &tcpAsker{tcp: s, conn: conn, decider: newDecider(), keys: keyNames(keys)}
	a.calls.New = func() any { return &tcpCall{done: make(chan struct{}, 1)} }
	go a.receive()
	return a
}

// tcpAsker makes batches like transport.Peer; see claim.
type tcpAsker struct {
	tcp
	decider
	conn  io.ReadWriter
	keys  []string
	calls sync.Pool // of *tcpCall
	out   []byte    // the frame that is being sent

	mu      sync.Mutex
	queue   []*tcpCall   // wait to be sent
	sent    [][]*tcpCall // frames without an answer
	spare   [][]*tcpCall // for later frames
	sending bool
	ended   bool // the connection
}

type tcpCall struct {
	request store.Request
	answer  [tcpAnswer]byte
	done    chan struct{}
}

func (a *tcpAsker) ask(i int) error {
	c := a.calls.Get().(*tcpCall)
	if !a.idle {
		c.request = a.request(a.keys[i])
	}
	a.mu.Lock()
	if a.ended {
		a.mu.Unlock()
		return io.ErrClosedPipe
	}
	a.queue = append(a.queue, c)
	mustSend := a.claim()
	a.mu.Unlock()
	if mustSend {
		runtime.Gosched() // callers that are about to ask share the frame
		a.send()
	}
	if _, ok := <-c.done; !ok { // one channel, as in package transport: a select costs more
		return io.ErrClosedPipe
	}
	defer a.calls.Put(c)
	if c.answer[0] == 0 {
		return errDenied
	}
	return nil
}

// claim reports whether a frame should leave now. Then the caller must call send. a.mu is held.
func (a *tcpAsker) claim() bool {
	if a.sending || len(a.queue) == 0 || len(a.sent) > 0 && len(a.queue) < tcpMinBatch {
		return false
	}
	a.sending = true
	return true
}

// send sends frames as long as one may leave.
func (a *tcpAsker) send() {
	for batch := a.next(); batch != nil; batch = a.next() {
		a.out = append(a.out[:0], make([]byte, tcpHeader)...)
		binary.BigEndian.PutUint32(a.out, uint32(len(batch)))
		for _, c := range batch {
			a.out = appendRequest(a.out, &c.request)
		}
		_, _ = a.conn.Write(a.out) // receive gets the same error
	}
}

// next takes the next frame out of the queue. The result is nil if no frame may leave.
func (a *tcpAsker) next() []*tcpCall {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sending = false
	if !a.claim() {
		return nil
	}
	var batch []*tcpCall
	if n := len(a.spare); n > 0 {
		batch, a.spare = a.spare[n-1][:0], a.spare[:n-1]
	}
	n := min(len(a.queue), tcpMaxBatch)
	batch = append(batch, a.queue[:n]...)
	a.queue = slices.Delete(a.queue, 0, n)
	a.sent = append(a.sent, batch)
	return batch
}

// end wakes all callers without an answer.
func (a *tcpAsker) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range append(slices.Concat(a.sent...), a.queue...) {
		close(c.done)
	}
	a.ended, a.queue, a.sent = true, nil, nil
}

// receive gives the answers to the callers until the connection ends.
func (a *tcpAsker) receive() {
	defer a.end()
	in := bufio.NewReaderSize(a.conn, 64<<10)
	reply := make([]byte, tcpHeader+tcpMaxBatch*tcpAnswer)
	for {
		if _, err := readFrame(in, reply, tcpAnswer); err != nil {
			return
		}
		a.mu.Lock()
		batch := a.sent[0]
		a.mu.Unlock()
		for i, c := range batch {
			copy(c.answer[:], reply[tcpHeader+i*tcpAnswer:])
			c.done <- struct{}{}
		}
		runtime.Gosched() // the callers ask again, and their requests share the next frame
		a.mu.Lock()
		a.sent = slices.Delete(a.sent, 0, 1)
		a.spare = append(a.spare, batch)
		mustSend := a.claim()
		a.mu.Unlock()
		if mustSend {
			a.send()
		}
	}
}
