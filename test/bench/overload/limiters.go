//go:build linux

package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

const (
	keyHeader = "X-Api-Key"
	rate      = 10 // requests a second, and the burst
	quota     = 100_000
	// usedBefore is more than a key uses in a story. So the charges of a second owner that has
	// started from nothing are missing afterwards, as they would be for a real customer.
	usedBefore = 1000
)

// Rules varies Shoal's rules.
type Rules struct {
	Rate  string
	Slack int64
	Slots int
}

// limiter enforces the rate and the quota in one replica.
type limiter interface {
	wrap(http.Handler) http.Handler
	charge(ctx context.Context, key string, tokens int64) error
	block(ctx context.Context, key string) error
	usage(ctx context.Context, key string) (int64, error)
	// checkJob checks the rule of a batch job, which denies nothing.
	checkJob(ctx context.Context, key string) error
	switchJobOff(ctx context.Context) error
	state() State
	Close() error
}

// State is what a limiter says about itself.
type State struct {
	IsBusy                           bool // counts are on their way to other replicas
	Members                          int  // 0 under Redis
	Decisions, Degraded, Suspensions int64
}

func newLimiter(s Settings) (limiter, error) {
	switch s.Limiter {
	case shoal:
		return newShoal(s)
	case redisRate:
		return &redisLimiter{Client: redis.NewClient(&redis.Options{Addr: s.Seeds[0], PoolSize: 64})}, nil
	}
	return nil, fmt.Errorf("-limiters: %q is neither %s nor %s", s.Limiter, shoal, redisRate)
}

type shoalLimiter struct {
	*cluster.Node
	quota, job *bucket.Rule
	rules      Rules
}

func newShoal(s Settings) (limiter, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stateTimeout)
	defer cancel()
	node, err := cluster.Start(ctx, cluster.Config{
		Bind: s.Bind, Seeds: s.Seeds, Secret: []byte("5d1c9b07e2a84f63b8d0c7a1f94e2356"),
		Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return nil, err
	}
	// Unlike a calendar window, this one can't end during a story.
	rule := bucket.MustRule("quota", fmt.Sprint(quota, "/day fixed"), bucket.WithSlack(s.Rules.Slack))
	job := bucket.MustRule("job", fmt.Sprint(loopRate, "/second"))
	return shoalLimiter{node, rule, job, s.Rules}, node.WaitReady(ctx)
}

func (l shoalLimiter) wrap(next http.Handler) http.Handler {
	limits := httpmw.New(l.Node, httpmw.Header(keyHeader))
	if l.rules.Rate != "" {
		limits = limits.Rule("rate", l.rules.Rate)
	}
	if l.rules.Slots > 0 {
		limits = limits.Rule("slots", fmt.Sprint(l.rules.Slots, " concurrent"))
	}
	return limits.With(l.quota).Wrap(next)
}

func (l shoalLimiter) charge(ctx context.Context, key string, tokens int64) error {
	_, err := l.Take(ctx, l.quota, key, tokens)
	return err
}

func (l shoalLimiter) block(ctx context.Context, key string) error {
	return l.Block(ctx, l.quota, key, time.Hour)
}

func (l shoalLimiter) usage(ctx context.Context, key string) (int64, error) {
	u, err := l.Usage(ctx, l.quota, key)
	if err != nil {
		return 0, err
	}
	return u.Limits[0].Used, nil
}

func (l shoalLimiter) checkJob(ctx context.Context, key string) error {
	_, err := l.Take(ctx, l.job, key, 1)
	return err
}

// switchJobOff is the kill switch for one rule. The quotas go on counting, for the audit.
func (l shoalLimiter) switchJobOff(ctx context.Context) error {
	_, err := l.Override(ctx, cluster.Override{Rule: l.job.Name(), AllKeys: true, Change: "mode off", Until: time.Now().Add(time.Hour), By: "benchmark"})
	return err
}

func (l shoalLimiter) state() State {
	m, o := l.Metrics(), l.Status().Ownership
	isMoving := o.Sending+o.Uncertain+m.WithoutStandby > 0 && m.Members > 1
	s := State{
		IsBusy:  isMoving || m.Unreachable > 0 || m.CopyLag > 0 || o.Unreported > 0,
		Members: m.Members, Suspensions: o.Suspensions,
	}
	for _, d := range m.Decisions {
		s.Decisions += d.Count
		if d.Path == bucket.PathStandby || d.Path == bucket.PathPolicy {
			s.Degraded += d.Count
		}
	}
	return s
}

type redisLimiter struct {
	*redis.Client
	isJobOff bool // a feature flag in place of the kill switch
}

const quotaScript = `
if tonumber(redis.call("GET", KEYS[1]) or 0) >= tonumber(ARGV[1]) then return 0 end
redis.call("INCR", KEYS[1])
return 1`

func (l *redisLimiter) wrap(next http.Handler) http.Handler {
	rates, quotas := redis_rate.NewLimiter(l.Client), redis.NewScript(quotaScript)
	allow := func(ctx context.Context, key string) (bool, error) {
		r, err := rates.Allow(ctx, key, redis_rate.PerSecond(rate))
		if err != nil || r.Allowed == 0 {
			return false, err
		}
		return quotas.Run(ctx, l.Client, []string{key}, quota).Bool()
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch isAllowed, err := allow(r.Context(), r.Header.Get(keyHeader)); {
		case err != nil:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		case !isAllowed:
			http.Error(w, "too many requests", http.StatusTooManyRequests)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (l *redisLimiter) charge(ctx context.Context, key string, tokens int64) error {
	return l.IncrBy(ctx, key, tokens).Err()
}

func (l *redisLimiter) block(ctx context.Context, key string) error { return l.charge(ctx, key, quota) }

func (l *redisLimiter) usage(ctx context.Context, key string) (int64, error) {
	return l.Get(ctx, key).Int64()
}

func (l *redisLimiter) checkJob(ctx context.Context, key string) error {
	if l.isJobOff {
		return nil
	}
	_, err := redis_rate.NewLimiter(l.Client).Allow(ctx, "job-"+key, redis_rate.PerSecond(loopRate))
	return err
}

func (l *redisLimiter) switchJobOff(context.Context) error {
	l.isJobOff = true
	return nil
}

func (*redisLimiter) state() State { return State{} }
