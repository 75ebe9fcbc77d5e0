package cluster_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/sim"
)

// startWorkers starts goroutines of one replica that call Wait in a loop, without a deadline.
func startWorkers(s *sim.Cluster, r *sim.Replica, count int, rule *bucket.Rule, key string, cost int64) *waittest.Backlog {
	b := waittest.NewBacklog(s)
	b.Break = time.Millisecond
	return b.Start(count, func(ctx context.Context, _ int) error {
		_, err := r.Wait(ctx, rule, key, cost)
		return err
	})
}

// turnsWithin returns the turns that the workers get in the next period.
func turnsWithin(period time.Duration, groups ...*waittest.Backlog) (turns int) {
	for _, w := range groups {
		turns -= w.Len()
	}
	time.Sleep(period)
	for _, w := range groups {
		turns += w.Len()
	}
	return turns
}

// keepTaking takes a token at each interval. Stop it before the test returns.
func keepTaking(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string, interval time.Duration) *waittest.Backlog {
	return waittest.NewBacklog(s).Start(1, func(context.Context, int) error {
		r.MustTake(rule, key, 1)
		time.Sleep(interval)
		return nil
	})
}

// offer starts calls at equal intervals, on each replica in turn, and waits until all have returned.
// It returns how many have missed their deadline or were refused because of it.
func offer(s *sim.Cluster, calls int, interval, timeout time.Duration, call func(context.Context, *sim.Replica) error) (failed int64) {
	var running sync.WaitGroup
	var count atomic.Int64
	for i := range calls {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(s.Context(), timeout)
			defer cancel()
			if err := call(ctx, s.Replicas[i%len(s.Replicas)]); errors.Is(err, context.DeadlineExceeded) {
				count.Add(1)
			} else if err != nil {
				s.Errorf("call %d: %v", i, err)
			}
		})
		time.Sleep(interval)
	}
	running.Wait()
	return count.Load()
}

// waitingFor returns a call for offer that waits for one token.
func waitingFor(rule *bucket.Rule, key string) func(context.Context, *sim.Replica) error {
	return func(ctx context.Context, r *sim.Replica) error {
		_, err := r.Wait(ctx, rule, key, 1)
		return err
	}
}

// callQueued passes a call through an interceptor.
func callQueued(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string, options ...grpcmw.Option) error {
	interceptor := grpcmw.New(r.Node, grpcmw.Const(key)).With(rule, options...).Unary()
	_, err := interceptor(ctx, nil, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, nil })
	return err
}

// waitOrQueue waits for one token: in a middleware's queue under a leaky bucket, and otherwise in Wait.
func waitOrQueue(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) error {
	if rule.Limits()[0].Algorithm == bucket.LeakyBucket {
		return callQueued(ctx, r, rule, key)
	}
	return waitingFor(rule, key)(ctx, r)
}

// waitWithTickets waits for one token as a client of the JSON API does. If ctx ends, it just vanishes.
func waitWithTickets(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) error {
	return waitAnywhere(ctx, func() (*sim.Replica, *bucket.Rule) { return r, rule }, key)
}

// waitAnywhere is waitWithTickets for a client whose calls each go to some replica with its rule.
func waitAnywhere(ctx context.Context, next func() (*sim.Replica, *bucket.Rule), key string) error {
	for ticket := ""; ; {
		r, rule := next()
		var turn backchannel.Turn
		receipt, err := r.ParseReceipt(rule, key, ticket)
		if err == nil {
			turn, err = backchannel.TurnsOf(r).ClaimTurn(ctx, rule, key, receipt)
		} else {
			turn, err = backchannel.TurnsOf(r).BookTurn(ctx, rule, key, 1)
		}
		switch {
		case errors.Is(err, bucket.ErrClosed):
			turn.RetryAfter = time.Second / 5
		case err != nil || turn.Allowed:
			return err
		case !turn.IsBooked:
			ticket = ""
		case ticket == "": // a client keeps its first ticket
			ticket = r.FormatReceipt(turn.Receipt)
		}
		select {
		case <-time.After(turn.RetryAfter):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// countedAs returns the decisions with an outcome in the metrics of all replicas.
func countedAs(s *sim.Cluster, outcome cluster.Outcome) (count int64) {
	for _, r := range s.Replicas {
		for _, d := range r.Metrics().Decisions {
			if d.Outcome == outcome {
				count += d.Count
			}
		}
	}
	return count
}
