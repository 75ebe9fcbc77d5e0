package conformance

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// subrequestKey marks the context of a subrequest, which does the work. Any other request is a batch.
type subrequestKey struct{}

func isBatch(ctx context.Context) bool { return ctx.Value(subrequestKey{}) != true }

func asSubrequest(ctx context.Context) context.Context {
	return context.WithValue(ctx, subrequestKey{}, true)
}

// batchServer sends the subrequests of each batch through its own limit, with the context of the
// batch.
type batchServer struct {
	service
	admitted    atomic.Int64 // batches and subrequests
	subrequests atomic.Int64
	later       []context.Context // of subrequests that are sent after their batch has answered
}

func (s *batchServer) inTurn(ctx context.Context) {
	for range 50 {
		s.call(asSubrequest(ctx))
	}
}

func (s *batchServer) inParallel(ctx context.Context) {
	var subrequests sync.WaitGroup
	for range 50 {
		subrequests.Go(func() { s.call(asSubrequest(ctx)) })
	}
	subrequests.Wait()
}

func (s *batchServer) nested(ctx context.Context) {
	type depthKey struct{}
	if depth, _ := ctx.Value(depthKey{}).(int); depth < 2 {
		s.call(context.WithValue(ctx, depthKey{}, depth+1))
	}
	s.call(asSubrequest(ctx))
}

func (s *batchServer) afterwards(ctx context.Context) {
	for range 50 {
		s.later = append(s.later, asSubrequest(ctx))
	}
}

// However a handler sends the subrequests of a batch through its own limit, each of them is
// charged. The batch is charged too, unless it is exempt, as the log advises.
func TestSubrequestsOfABatchAreCharged(t *testing.T) {
	size.Long(t)
	const advice = "as for a batch, exempt that handler with SkipIf"
	for order, sendSubrequests := range map[string]func(*batchServer, context.Context){
		"in turn":     (*batchServer).inTurn,
		"in parallel": (*batchServer).inParallel,
		"nested":      (*batchServer).nested,
		"afterwards":  (*batchServer).afterwards,
	} {
		for name, limit := range map[string]setup{
			"plain":              {},
			"OnlyStatus":         {onlyFailures: true},
			"CostAfter":          {trueCost: 1},
			"plain, exempt":      {skip: isBatch},
			"OnlyStatus, exempt": {onlyFailures: true, skip: isBatch},
			"CostAfter, exempt":  {trueCost: 1, skip: isBatch},
		} {
			limit.rule = always(bucket.MustRule("api", "60/day calendar"))
			t.Run(order+", "+name, func(t *testing.T) {
				withEachMiddleware(t, func(w *world, wrap func(setup, func(context.Context)) service, log *sim.Log) {
					s := new(batchServer)
					s.service = wrap(limit, func(ctx context.Context) {
						s.admitted.Add(1)
						if isBatch(ctx) {
							sendSubrequests(s, ctx)
						} else {
							s.subrequests.Add(1)
						}
					})
					for range 25 {
						s.call(w.Context())
					}
					for _, ctx := range s.later {
						s.call(ctx)
					}

					isExempt, counted := limit.skip != nil, s.admitted.Load()
					if isExempt {
						counted = s.subrequests.Load()
					}
					if counted != 60 {
						w.Errorf("%d requests that count have run, want 60", counted)
					}
					if log.Has(advice) == isExempt {
						w.Errorf("logged %q; want the advice for a batch only without SkipIf", log)
					}
				})
			})
		}
	}
}
