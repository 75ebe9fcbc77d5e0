//go:build programs

package migrating

import (
	"testing"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Redis has the real time. The periods are so long that no token comes back during the test.
func TestRedisRate(t *testing.T) {
	ctx, node := t.Context(), start()
	defer node.Close()
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: program.StartRedis(t)})
	defer client.Close()
	old := redis_rate.NewLimiter(client)
	limit, rule := redis_rate.Limit{Rate: 1, Burst: 5, Period: time.Hour}, bucket.MustRule("api", "1/hour burst 5")
	theirs := func(n int) *redis_rate.Result { return must(old.AllowN(ctx, "k", limit, n)) }
	ours := func(n int64) bucket.Decision { return must(node.Take(ctx, rule, "k", n)) }
	hours := func(d time.Duration) float64 { return d.Round(time.Hour).Hours() }

	a, b := theirs(3), ours(3)
	expect(t, "3 2 -1ns 3", a.Allowed, a.Remaining, a.RetryAfter, hours(a.ResetAfter))
	expect(t, "true 2 0s 3", b.Allowed, b.Remaining, b.RetryAfter, hours(b.ResetAfter))

	a, b = theirs(3), ours(3)
	expect(t, "0 0 1", a.Allowed, a.Remaining, hours(a.RetryAfter))
	expect(t, "false 2 1", b.Allowed, b.Remaining, hours(b.RetryAfter))

	expect(t, "4 true", hours(theirs(6).RetryAfter), ours(6).RetryAfter == bucket.Never)
	expect(t, "2 2", must(old.AllowAtMost(ctx, "k", limit, 4)).Allowed, must(node.TakeAtMost(ctx, rule, "k", 4)).Receipt.Tokens())

	other := bucket.MustRule("other", "100/second")
	expect(t, "0 true", must(old.Allow(ctx, "k", redis_rate.PerSecond(100))).Allowed, must(node.Take(ctx, other, "k", 1)).Allowed)
}
