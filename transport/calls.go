package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/internal/clock"
)

// maxCallBytes is the largest payload of a call, and of the answer to a call, in bytes.
const maxCallBytes = 64 << 20

var errTooBig = errors.New("transport: call too big")

const (
	callHeaderBytes = 3 // version, kind of the frame, kind of the call
	maxCallFrame    = envelopeBytes + callHeaderBytes + maxCallBytes

	// The connection for calls closes after callsIdleTimeout without use, unless
	// PeerConfig.IsDistant is set. Dialing it may take up to callsDialTimeout, even if the call
	// gives up sooner.
	callsIdleTimeout = time.Minute
	callsDialTimeout = 3 * time.Second
	// A connection on which no call was answered for callsSilenceTimeout is reopened.
	callsSilenceTimeout = 5 * time.Second
	// An unused stream closes after callStreamIdleTimeout. Only then does the connection's idle
	// timeout start.
	callStreamIdleTimeout = 10 * time.Second
)

func callFrame(version, frameKind, kind uint8, payload []byte) *message {
	b := make([]byte, envelopeBytes+callHeaderBytes, envelopeBytes+callHeaderBytes+len(payload))
	b[envelopeBytes+2] = kind
	b = append(b, payload...)
	seal(b, version, frameKind)
	return &message{out: &b}
}

func readCall(b []byte, frameKind uint8) (version, kind uint8, payload []byte, err error) {
	f, err := unseal(b, frameKind, callHeaderBytes)
	if err != nil {
		return 0, 0, nil, err
	}
	return f[0], f[2], f[callHeaderBytes:], nil
}

// Call sends a payload of the given kind (CallKind in shoal.proto) to the peer's Handler and
// returns the answer. Payload and answer are each limited to 64 MiB. Calls have a connection of
// their own, so requests don't wait for them. The server handles 32 calls of a peer at a time.
//
// Call waits as long as ctx allows, even for a silent peer. Unless the payload is too big, the
// error wraps ErrClosed, ErrUnavailable, ErrDeadline or the error of ctx, or has the text of the
// Handler's error. After an error, the Handler may or may not have handled the call.
func (p *Peer) Call(ctx context.Context, kind uint8, payload []byte) ([]byte, error) {
	if len(payload) > maxCallBytes {
		return nil, fmt.Errorf("%w: %d bytes of at most %d", errTooBig, len(payload), maxCallBytes)
	}
	if err := ctx.Err(); err != nil {
		return nil, p.callError(ctx, err)
	}
	conn, err := p.ensureCallConn()
	if err != nil {
		return nil, err
	}
	s := p.takeCallStream()
	stop := context.AfterFunc(ctx, s.close)
	began := p.config.Now()
	answer, err := p.callOver(s, conn, kind, payload)
	isOpen := stop()
	wasSent := s.ClientStream != nil
	if wasSent && !isOpen {
		conn.recordSilence(began, p.config.Now(), callsSilenceTimeout+2*p.Grace())
	} else {
		conn.silentSince.Store(0)
	}
	if isOpen && err == nil {
		p.keepCallStream(s)
	} else {
		s.close()
	}
	if err != nil {
		return nil, p.callError(ctx, err)
	}
	defer answer.Free()
	p.recordAnswer()
	_, _, payload, err = readCall(answer.ReadOnlyData(), kindCallAnswer)
	return bytes.Clone(payload), err
}

// recordSilence records a call that got no answer, and hangs up once calls have gone unanswered for
// the time limit.
//
// A NAT between A and B forgets their idle connection for calls, and drops its packets. B still
// answers requests on the other connection, so it looks healthy, but no partition can move between
// the two. gRPC would notice only at its next ping, a minute later. Hanging up makes the next call
// dial again.
func (c *connection) recordSilence(began, now clock.Instant, limit time.Duration) {
	since := cmp.Or(clock.Instant(c.silentSince.Load()), began)
	if now.Sub(since) < limit {
		c.silentSince.Store(int64(since))
		return
	}
	c.silentSince.Store(0)
	c.hangUp()
}

// callStream is a stream that is reused for consecutive calls. A new stream costs more than a small
// call, and an owner calls each standby ten times a second.
type callStream struct {
	grpc.ClientStream // nil before the first call
	ctx               context.Context
	close             context.CancelFunc
	idle              *time.Timer // closes the stream if it stays unused
}

// takeCallStream returns the stream of the last call, or a new stream.
func (p *Peer) takeCallStream() *callStream {
	if spare := p.spareStream.Swap(nil); spare != nil {
		isOpen := spare.idle.Stop() // false if the timer has closed the stream
		if isOpen {
			return spare
		}
	}
	s := new(callStream)
	s.ctx, s.close = context.WithCancel(p.ctx)
	return s
}

// keepCallStream saves s for the next call, and closes any stream saved earlier.
func (p *Peer) keepCallStream(s *callStream) {
	s.idle = time.AfterFunc(callStreamIdleTimeout, s.close)
	if other := p.spareStream.Swap(s); other != nil {
		other.idle.Stop()
		other.close()
	}
}

// callOver sends a call, and waits for the answer. If the stream has broken since the last call,
// nothing is sent, and the call is retried on a new stream.
func (p *Peer) callOver(s *callStream, conn *connection, kind uint8, payload []byte) (answer mem.Buffer, err error) {
	if s.ClientStream != nil {
		if answer, isSent, err := s.call(p.config.Version, kind, payload); isSent {
			return answer, err
		}
	}
	s.ClientStream, err = conn.newStream(s.ctx, methodCall)
	if err != nil {
		return nil, err
	}
	answer, _, err = s.call(p.config.Version, kind, payload)
	return answer, err
}

// call sends one call and reads its answer. If the send fails, RecvMsg returns the reason and frees
// the stream.
func (s *callStream) call(version, kind uint8, payload []byte) (answer mem.Buffer, isSent bool, err error) {
	isSent = s.SendMsg(callFrame(version, kindCall, kind, payload)) == nil
	var m message
	err = s.RecvMsg(&m)
	return m.in, isSent, err
}

// ensureCallConn returns the connection for calls.
func (p *Peer) ensureCallConn() (*connection, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.refusal == ErrClosed:
		return nil, ErrClosed
	case p.callConn == nil:
		idle := callsIdleTimeout
		if p.config.IsDistant {
			idle = 0
		}
		p.callConn = p.newConn(callsDialTimeout, idle, maxCallFrame)
	}
	return p.callConn, nil
}

// openCallConn opens the connection for calls in the background.
func (p *Peer) openCallConn() {
	if conn, err := p.ensureCallConn(); err == nil {
		conn.Connect()
	}
}

// callError converts a gRPC error to one of the errors that Call documents.
func (p *Peer) callError(ctx context.Context, err error) error {
	why := errorText(err)
	switch code := status.Code(err); {
	case code == codes.DeadlineExceeded || errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return fmt.Errorf("%w: %s", ErrDeadline, why)
	case ctx.Err() != nil:
		return fmt.Errorf("transport: call: %w", ctx.Err())
	case code == codes.Unknown: // the server sends the Handler's errors with this code
		return fmt.Errorf("transport: %s answers: %s", p.config.Name, why)
	case p.ctx.Err() != nil:
		return fmt.Errorf("%w: %s", ErrClosed, why)
	}
	return fmt.Errorf("%w: %s", ErrUnavailable, why)
}

// serveCalls answers the calls of one stream. The first error ends the stream.
func (s *Server) serveCalls(stream grpc.ServerStream, from uint64) (err error) {
	for err == nil {
		err = s.answerCall(stream, from)
	}
	return err
}

func (s *Server) answerCall(stream grpc.ServerStream, from uint64) error {
	var in message
	if err := stream.RecvMsg(&in); err != nil {
		return err
	}
	defer in.in.Free()
	version, kind, payload, err := readCall(in.in.ReadOnlyData(), kindCall)
	if err != nil {
		return status.Error(codes.Unknown, err.Error())
	}
	answer, err := s.handler.Call(stream.Context(), from, kind, payload)
	if err == nil && len(answer) > maxCallBytes {
		err = fmt.Errorf("%w: an answer of %d bytes", errTooBig, len(answer))
	}
	if err != nil {
		return status.Error(codes.Unknown, err.Error())
	}
	return stream.SendMsg(callFrame(version, kindCallAnswer, kind, answer))
}
