package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// serveCalls starts replica 2, whose handler answers calls with f, and returns a Peer for it.
func (s *simulation) serveCalls(f func(ctx context.Context, from uint64, kind uint8, payload []byte) ([]byte, error)) *Peer {
	s.serve(2, &echo{s: s, call: f})
	return s.dial(1, 2)
}

func TestCall(t *testing.T) {
	simulate(t, func(s *simulation) {
		peer := s.serveCalls(func(_ context.Context, from uint64, kind uint8, payload []byte) ([]byte, error) {
			if from != 1 {
				t.Errorf("called by %d, want 1", from)
			}
			return append(payload, kind), nil
		})
		for i, size := range []int{0, 1, 1000, 100_000, maxCallBytes - 1} {
			payload := bytes.Repeat([]byte{byte(i), 0xee}, size)[:size]
			got, err := peer.Call(s.Context(), uint8(i), payload)
			if want := append(payload, byte(i)); err != nil || !bytes.Equal(got, want) {
				t.Errorf("Call(%d bytes) = %d bytes, %v; want the payload followed by the kind", size, len(got), err)
			}
		}
		if _, err := peer.Call(s.Context(), 1, make([]byte, maxCallBytes+1)); !errors.Is(err, errTooBig) {
			t.Errorf("Call(oversized payload) = %v, want errTooBig", err)
		}
		if _, err := peer.Call(s.Context(), 1, make([]byte, maxCallBytes)); err == nil || !strings.Contains(err.Error(), "too big") {
			t.Errorf("an answer that is too big: %v", err)
		}
		if n := s.dials.Load(); n != 2 {
			t.Errorf("%d connections, want one for requests and one for calls", n)
		}
	})
}

// Calls share a stream, but notice nothing if the stream has ended between two calls.
func TestCallsShareAStream(t *testing.T) {
	simulate(t, func(s *simulation) {
		streams := make(chan context.Context, 1)
		peer := s.serveCalls(func(ctx context.Context, _ uint64, _ uint8, _ []byte) ([]byte, error) {
			streams <- ctx
			return nil, nil
		})
		call := func() context.Context {
			ctx, cancel := context.WithCancel(s.Context())
			defer cancel()
			if _, err := peer.Call(ctx, 1, nil); err != nil {
				s.Fatal(err)
			}
			return <-streams
		}
		first := call()
		if call() != first {
			t.Error("the second call has opened a stream")
		}
		time.Sleep(callStreamIdleTimeout + time.Second)
		if first.Err() == nil {
			t.Error("an unused stream stays open")
		}
		call()
		_ = (*peer.callConn.socket.Load()).Close()
		time.Sleep(time.Second)
		call()
	})
}

func TestErrorsOfCalls(t *testing.T) {
	simulate(t, func(s *simulation) {
		var ended atomic.Int64
		peer := s.serveCalls(func(ctx context.Context, _ uint64, kind uint8, _ []byte) ([]byte, error) {
			if kind == 1 {
				return nil, fmt.Errorf("no such partition: %w", context.DeadlineExceeded)
			}
			<-ctx.Done()
			ended.Add(1)
			return nil, ctx.Err()
		})
		_, err := peer.Call(s.Context(), 1, nil)
		if err == nil || !strings.Contains(err.Error(), "no such partition") || errors.Is(err, ErrDeadline) || errors.Is(err, ErrUnavailable) {
			t.Errorf("Call(failing handler) = %v, want only the handler's error", err)
		}
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		s.took(time.Second, time.Second, func() {
			if _, err := peer.Call(ctx, 2, nil); !errors.Is(err, ErrDeadline) {
				t.Errorf("Call() past its deadline = %v, want ErrDeadline", err)
			}
		})
		ctx, cancel = context.WithCancel(s.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := peer.Call(ctx, 2, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled Call() = %v, want context.Canceled", err)
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := peer.Call(s.Context(), 2, nil); !errors.Is(err, ErrClosed) {
				t.Errorf("Call() during Close = %v, want ErrClosed", err)
			}
		})
		time.Sleep(time.Second)
		peer.Close()
		wg.Wait()
		if _, err := peer.Call(s.Context(), 1, nil); err != ErrClosed {
			t.Errorf("Call() after Close = %v, want ErrClosed", err)
		}
		time.Sleep(roundTrip)
		if n := ended.Load(); n != 3 {
			t.Errorf("%d handlers have ended, want 3", n)
		}
		unreachable := s.dial(1, 3)
		if _, err := unreachable.Call(s.Context(), 1, nil); !errors.Is(err, ErrUnavailable) {
			t.Errorf("Call(unreachable peer) = %v, want ErrUnavailable", err)
		}
	})
}

// Requests don't wait for calls, however many, large and slow the calls are.
func TestRequestsDontWaitForCalls(t *testing.T) {
	simulate(t, func(s *simulation) {
		var running, most atomic.Int64
		peer := s.serveCalls(func(_ context.Context, _ uint64, _ uint8, payload []byte) ([]byte, error) {
			most.Store(max(most.Load(), running.Add(1)))
			defer running.Add(-1)
			time.Sleep(100 * ms)
			return payload, nil
		})
		s.ask(peer, 0, time.Second)
		payload := make([]byte, maxCallBytes/16)
		var wg sync.WaitGroup
		for range 40 {
			wg.Go(func() {
				if got, err := peer.Call(s.Context(), 1, payload); err != nil || len(got) != len(payload) {
					t.Errorf("Call() = %d bytes, %v; want %d bytes", len(got), err, len(payload))
				}
			})
		}
		synctest.Wait()
		for i := range 100 {
			s.took(roundTrip, roundTrip, func() { s.ask(peer, i, time.Second) })
		}
		wg.Wait()
		if n := most.Load(); n < 5 || n > 32 {
			t.Errorf("%d calls at the same time, want 5 to 32", n)
		}
	})
}

// gRPC reads an address as part of a URL, where the % of an IPv6 zone has another meaning.
func TestAddressWithZone(t *testing.T) {
	simulate(t, func(s *simulation) {
		const address = "[fe80::2%eth0]:7947"
		s.serve(2, &echo{s: s, call: func(context.Context, uint64, uint8, []byte) ([]byte, error) { return nil, nil }})
		peer := s.dial(1, 2, func(c *PeerConfig) {
			c.Address = address
			c.Dial = func(ctx context.Context, to string) (net.Conn, error) {
				if to != address {
					t.Errorf("the peer dials %q, want %q", to, address)
				}
				return s.host(1).Dial(ctx, "10.0.0.2:7947")
			}
		})
		s.ask(peer, 1, time.Second)
		if _, err := peer.Call(s.Context(), 1, nil); err != nil {
			t.Error(err)
		}
	})
}
