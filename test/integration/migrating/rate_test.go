package migrating

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

func TestXTimeRate(t *testing.T) {
	for text, tt := range map[string]struct {
		limit rate.Limit
		burst int
	}{
		"10/second burst 20": {10, 20},
		"1 per 2s":           {rate.Every(2 * time.Second), 1},
	} {
		simulate(t, text, func(t *testing.T, node *cluster.Node) {
			ctx, random := t.Context(), rand.New(rand.NewPCG(1, 2))
			old, rule := rate.NewLimiter(tt.limit, tt.burst), bucket.MustRule("api", text)
			for i := range 2000 {
				time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
				n := 1 + random.IntN(tt.burst+1)
				want, got := old.AllowN(time.Now(), n), must(node.Take(ctx, rule, "k", int64(n))).Allowed
				tokens := must(node.Peek(ctx, rule, "k", 0)).Remaining
				if got != want || tokens != int64(old.Tokens()) {
					t.Fatalf("request %d: got %t with %d left, want %t with %f", i, got, tokens, want, old.Tokens())
				}
			}
		})
	}
	simulate(t, "Wait", func(t *testing.T, node *cluster.Node) {
		old, rule := rate.NewLimiter(1, 2), bucket.MustRule("api", "1/second burst 2")
		for _, wait := range []func(context.Context, int) error{old.WaitN, func(ctx context.Context, n int) error {
			_, err := node.Wait(ctx, rule, "k", int64(n))
			return err
		}} {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			expect(t, "false true true false 2s", wait(ctx, 3) == nil, wait(ctx, 2) == nil, wait(ctx, 2) == nil, wait(ctx, 1) == nil, time.Since(began))
			cancel()
		}
	})
	simulate(t, "queues", func(t *testing.T, node *cluster.Node) {
		ctx, old := t.Context(), rate.NewLimiter(rate.Every(time.Hour), 2)
		expect(t, "0s 0s 1h0m0s 2h0m0s", old.Reserve().Delay(), old.Reserve().Delay(), old.Reserve().Delay(), old.Reserve().Delay())

		leaky := bucket.MustRule("leaky", "1/hour leaky burst 2")
		take := func() bucket.Decision { return must(node.Take(ctx, leaky, "k", 1)) }
		expect(t, "0s 1h0m0s false", take().Delay, take().Delay, take().Allowed)

		daily := bucket.MustRule("daily", "1/day")
		must(node.Wait(ctx, daily, "k", 1))
		_, err := node.Wait(ctx, daily, "k", 1)
		expect(t, "true", errors.Is(err, bucket.ErrQueueFull))
	})
}
