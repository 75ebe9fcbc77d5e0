package transport

import (
	"context"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// BenchmarkAsk measures a request over loopback within one process, by the number of callers.
// Package test/bench has the benchmarks with two processes.
func BenchmarkAsk(b *testing.B) {
	for _, callers := range []int{1, 16, 64, 256, 1024} {
		b.Run("callers="+strconv.Itoa(callers), func(b *testing.B) {
			s := &simulation{start: time.Now(), rule: testRule(b, 1)}
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			config := s.config(1, 2)
			server := NewServer(&allowAll{echo{s: s}}, new(AnswerCache), nil, 2, config.Credentials, byAddress)
			go func() { _ = server.Serve(l) }()
			config.Address, config.Silence = l.Addr().String(), time.Minute
			config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			}
			peer := Dial(config)
			b.Cleanup(func() { peer.Close(); server.Close() })
			ask := func(n int) {
				ex := s.calls.Get()
				defer s.calls.Put(ex)
				ex.Request = s.request(n)
				if err := peer.Ask(ex, s.now().Add(time.Minute)); err != nil {
					b.Error(err)
				}
			}
			ask(0)
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for caller := range callers {
				wg.Go(func() {
					for n := caller; n < b.N; n += callers {
						ask(n)
					}
				})
			}
			wg.Wait()
		})
	}
}

type allowAll struct{ echo }

func (*allowAll) Decide(ex *Exchange, _ clock.Instant) *Peer {
	ex.Verdict = store.Verdict{Allowed: true}
	return nil
}
