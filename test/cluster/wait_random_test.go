package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/sim"
)

// The rules of the search allow judgedCount tokens in each judgedPeriod, and no call costs over judgedBurst.
const judgedCount, judgedBurst, judgedPeriod = 1000, 400, 2 * time.Second

// horizon is how long before it leaves a call may be charged.
const horizon = 250 * time.Millisecond

// Callers of mixed costs and priorities wait, hang up, refund and settle for less, between blocks, resets,
// overrides, joins and leaves. A provider judges their calls by its own count. The network takes no time, so a
// loop of Take would get not one token more than the limit.
func TestRandomWaitersKeepTheLimit(t *testing.T) {
	sim.Long(t)
	for seed := range size.Of[uint64](1, 1, 30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				s.Net.SetLatency(0)
				var providers []*judgingProvider
				for i, tt := range []struct {
					limit, lower string
					judge        judge
				}{
					{"1000/2s burst 400", "500/2s burst 400", fullestBucket},
					{"1000/2s leaky burst 400", "500/2s burst 400", fullestBucket},
					{"1000/2s fixed aligned", "500/2s", fullestWindow},
					{"1000/2s sliding aligned", "500/2s", fullestWindow},
					{"1000/2s log", "500/2s", fullestLog},
					{"1000/2s fixed aligned; 1200/second burst 400", "500/2s", fullestWindow},
					{"1000/2s log; 1200/second leaky burst 800", "500/2s", fullestLog},
					{"1000/2s burst 400; 1000/second leaky burst 4000", "500/2s burst 400", fullestBucket},
				} {
					providers = append(providers, &judgingProvider{rule: bucket.MustRule(fmt.Sprint("provider ", i), tt.limit), lower: tt.lower, fullest: tt.judge})
				}
				w := &randomWaiters{Cluster: s, random: rand.New(rand.NewPCG(seed, 0)), providers: providers, replicas: s.Others()}
				w.play()
				for _, p := range providers {
					p.judge(s)
				}
			})
		})
	}
}

type randomWaiters struct {
	*sim.Cluster
	random    *rand.Rand
	providers []*judgingProvider

	mu       sync.Mutex
	replicas []*sim.Replica // those that take callers
}

func (w *randomWaiters) play() {
	callers := waittest.NewBacklog(w)
	defer callers.Stop()
	for _, p := range w.providers {
		for range 8 {
			random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
			callers.Start(1, func(ctx context.Context, _ int) error {
				w.call(ctx, p, random)
				return nil
			})
		}
	}
	for round := range 4 {
		for range 10 {
			time.Sleep(time.Duration(w.random.Int64N(int64(3 * time.Second))))
			w.operate(w.providers[w.random.IntN(len(w.providers))])
		}
		if round%2 == 0 {
			w.Join()
			w.use(w.Others())
		} else {
			leaver := w.anyReplica(w.random)
			w.use(w.Others(leaver))
			w.Leave(leaver)
		}
	}
}

func (w *randomWaiters) use(replicas []*sim.Replica) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replicas = replicas
}

func (w *randomWaiters) anyReplica(random *rand.Rand) *sim.Replica {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.replicas[random.IntN(len(w.replicas))]
}

func (w *randomWaiters) call(ctx context.Context, p *judgingProvider, random *rand.Rand) {
	time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
	r, rule, cost := w.anyReplica(random), p.rule, 1+random.Int64N(1+random.Int64N(judgedBurst))
	if random.IntN(10) == 0 {
		rule, cost = rule.LowPriority(20), min(cost, judgedBurst/2)
	}
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	defer time.AfterFunc(time.Duration(random.Int64N(int64(5*time.Second))), hangUp).Stop()
	d, err := r.Wait(ctx, rule, "a", cost)
	if err != nil {
		if !errors.Is(err, context.Canceled) && !errors.Is(err, bucket.ErrClosed) {
			w.Errorf("Wait(%v, %d) = %v", rule, cost, err)
		}
		return
	}
	estimate := cost
	switch random.IntN(5) {
	case 0:
		cost = 0
	case 1:
		cost = 1 + random.Int64N(cost)
	}
	p.record(cost, cost < estimate)
	_, _ = r.Settle(ctx, d.Receipt, cost) // a replica that has closed keeps the charge
}

func (w *randomWaiters) operate(p *judgingProvider) {
	r, length := w.anyReplica(w.random), time.Duration(1+w.random.Int64N(int64(3*time.Second)))
	var err error
	switch w.random.IntN(3) {
	case 0:
		err = r.Block(w.Context(), p.rule, "a", length)
	case 1:
		err = r.Reset(w.Context(), p.rule, "a")
		p.reset()
	case 2:
		_, err = r.Override(w.Context(), cluster.Override{Rule: p.rule.Name(), AllKeys: true, Change: p.lower, By: "test", Until: time.Now().Add(length)})
	}
	if err != nil {
		w.Error(err)
	}
}

// judgingProvider records the true costs of its calls. A reset begins a new span, which is judged by itself.
type judgingProvider struct {
	rule    *bucket.Rule
	lower   string // a change for overrides
	fullest judge

	mu      sync.Mutex
	spans   [][]providerCall
	calls   []providerCall // since the latest reset
	resetAt time.Time
	total   int64
}

type providerCall struct {
	time      time.Time
	cost      int64
	isLowered bool // it has cost less than it was charged
}

func (p *judgingProvider) record(cost int64, isLowered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total += cost
	if mayBeBookedBeforeReset := time.Since(p.resetAt) <= horizon; !mayBeBookedBeforeReset {
		p.calls = append(p.calls, providerCall{time.Now(), cost, isLowered})
	}
}

func (p *judgingProvider) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.spans, p.calls, p.resetAt = append(p.spans, p.calls), nil, time.Now()
}

func (p *judgingProvider) judge(s *sim.Cluster) {
	for _, calls := range append(p.spans, p.calls) {
		if used, most := p.fullest(calls); used > most {
			s.Errorf("under %v, the provider has counted %d tokens, want at most %d", p.rule, used, most)
		}
	}
	if p.total < 10*judgedCount {
		s.Errorf("under %v, the calls have used %d tokens in about 30 periods, want at least %d", p.rule, p.total, 10*judgedCount)
	}
}

// A judge returns the highest usage that the calls have caused, and the highest that it accepts.
type judge func([]providerCall) (used, most int64)

func fullestWindow(calls []providerCall) (used, most int64) {
	windows := map[int64]int64{}
	for _, c := range calls {
		window := c.time.UnixNano() / int64(judgedPeriod)
		windows[window] += c.cost
		used = max(used, windows[window])
	}
	return used, judgedCount
}

func fullestLog(calls []providerCall) (used, most int64) {
	first, sum := 0, int64(0)
	for _, c := range calls {
		for sum += c.cost; c.time.Sub(calls[first].time) >= judgedPeriod; first++ {
			sum -= calls[first].cost
		}
		used = max(used, sum)
	}
	return used, judgedCount
}

// A call is charged up to the horizon before it leaves. If a lower settlement fills the provider's bucket in between,
// Shoal's keeps the refill that overflows there. So only after such a settlement may the level start below 0.
func fullestBucket(calls []providerCall) (used, most int64) {
	refillIn := func(d time.Duration) float64 { return judgedCount * d.Seconds() / judgedPeriod.Seconds() }
	var level float64
	var loweredAt time.Time
	for i, c := range calls {
		lowest := 0.0
		if c.time.Sub(loweredAt) <= horizon {
			lowest = -refillIn(horizon)
		}
		level = max(lowest, level-refillIn(c.time.Sub(calls[max(0, i-1)].time))) + float64(c.cost)
		used = max(used, int64(level))
		if c.isLowered {
			loweredAt = c.time
		}
	}
	return used, judgedBurst
}
