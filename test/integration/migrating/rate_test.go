package migrating

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// limitInGuide returns the limit that the guide's table gives for a call of rate.NewLimiter.
func limitInGuide(t *testing.T, limit rate.Limit, burst int) string {
	t.Helper()
	call := fmt.Sprintf("`rate.NewLimiter(%v, %d)`", limit, burst)
	if limit == rate.Inf {
		call = "`rate.Inf`"
	}
	page := must(os.ReadFile("../../../docs/migrating/x-time-rate.md"))
	row := regexp.MustCompile(regexp.QuoteMeta(call) + "[^|]*\\| [^|`]*`(.*?)`").FindSubmatch(page)
	if row == nil {
		t.Fatalf("the guide has no row for %s", call)
	}
	return string(row[1])
}

func TestXTimeRateSetLimit(t *testing.T) {
	simulate(t, "another period", func(t *testing.T, node *cluster.Node) {
		passes := func(limit rate.Limit, burst int) bool {
			return must(node.Take(t.Context(), bucket.MustRule("api", limitInGuide(t, limit, burst)), "k", int64(burst))).Allowed
		}
		old := rate.NewLimiter(10, 20)
		expect(t, "true true", old.AllowN(time.Now(), 20), passes(10, 20))
		old.SetLimit(0.5)
		old.SetBurst(1)
		expect(t, "false false", old.Allow(), passes(0.5, 1))
	})
}

// The rule for rate.Inf admits even large uploads, counted in bytes. It isn't off, which would page.
func TestXTimeRateInf(t *testing.T) {
	simulate(t, "uploads of 2 GB", func(t *testing.T, node *cluster.Node) {
		rule := must(bucket.ParseRule("api", limitInGuide(t, rate.Inf, 0)))
		for range 100 {
			d := must(node.Take(t.Context(), rule, "k", 2<<30))
			expect(t, "true local", d.Allowed, d.Path)
		}
	})
}

func TestXTimeRate(t *testing.T) {
	for _, tt := range []struct {
		limit rate.Limit
		burst int
	}{{10, 20}, {rate.Every(2 * time.Second), 1}, {2.5, 10}, {10, 0}} {
		text := limitInGuide(t, tt.limit, tt.burst)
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
