package cluster_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/sim"
)

// endlessStream is a stream whose client always has another message.
type endlessStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s endlessStream) Context() context.Context { return s.ctx }
func (endlessStream) RecvMsg(any) error          { return nil }
func (endlessStream) SetTrailer(metadata.MD)     {}

// entrances returns the frontends of a service. Each sends a request under a rule, and reports
// whether it was served.
func entrances(r *sim.Replica, rule *bucket.Rule, key string) map[string]func(context.Context) bool {
	quiet := slog.New(slog.DiscardHandler)
	web, calls := httpmw.New(r.Node, httpmw.Const(key), httpmw.Log(quiet)), grpcmw.New(r.Node, grpcmw.Const(key), grpcmw.Log(quiet))
	get := func(l *httpmw.Limits) func(context.Context) bool {
		return func(ctx context.Context) (served bool) {
			l.Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })).
				ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			return served
		}
	}
	unary := func(l *grpcmw.Limits) func(context.Context) bool {
		return func(ctx context.Context) bool {
			_, err := l.Unary()(ctx, nil, &grpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, nil })
			return err == nil
		}
	}
	stream := func(l *grpcmw.Limits) func(context.Context) bool {
		return func(ctx context.Context) bool {
			receive := func(_ any, s grpc.ServerStream) error { return s.RecvMsg(nil) }
			return l.Stream()(nil, endlessStream{ctx: ctx}, &grpc.StreamServerInfo{}, receive) == nil
		}
	}
	ways := map[string]func(context.Context) bool{
		"HTTP":             get(web.With(rule)),
		"HTTP, two limits": get(web.Rule("other", "1000/second; policy allow").With(rule)),
		"unary":            unary(calls.With(rule)),
		"stream":           stream(calls.With(rule)),
	}
	if _, concurrent := rule.Concurrent(); !concurrent {
		ways["HTTP, OnlyStatus"] = get(web.With(rule, httpmw.OnlyStatus(401)))
		ways["HTTP, PeekFirst"] = get(web.With(rule, httpmw.OnlyStatus(401), httpmw.PeekFirst()))
		ways["unary, Wait"] = unary(calls.With(rule, grpcmw.Wait()))
		ways["messages"] = stream(calls.With(rule, grpcmw.PerMessage()))
	}
	return ways
}

// No deadline and no hang-up gets a client past a block or a full concurrency limit, under any
// failure policy.
func TestNoDeadlineOpensTheMiddleware(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		owner := s.Replicas[0]
		s.Net.SetLatency(time.Millisecond)
		for i, text := range []string{"90/day; policy allow", "90/day", "1 concurrent; policy allow", "1 concurrent"} {
			rule := bucket.MustRule(fmt.Sprint("rule ", i), text)
			key := owner.KeyOf(rule, 0)
			if _, concurrent := rule.Concurrent(); concurrent {
				release, _, err := owner.AcquireWait(s.Context(), rule, key)
				setup.Must(s, err)
				defer release()
			} else if err := owner.Block(s.Context(), rule, key, 24*time.Hour); err != nil {
				s.Fatal(err)
			}
			for _, requester := range s.Others(owner) {
				for way, send := range entrances(requester, rule, key) {
					for _, d := range []time.Duration{0, 1, time.Millisecond, 1999 * time.Microsecond, 2 * time.Millisecond, 3 * time.Millisecond} {
						deadline, cancel := context.WithTimeout(s.Context(), d)
						if send(deadline) {
							s.Errorf("%s, %s: served with a deadline of %v", text, way, d)
						}
						cancel()
					}
					time.Sleep(sim.DenialTTL)
					canceled, hangUp := context.WithCancel(s.Context())
					time.AfterFunc(time.Millisecond, hangUp)
					if send(canceled) {
						s.Errorf("%s, %s: served after a hang-up", text, way)
					}
					time.Sleep(sim.DenialTTL) // the next way finds no cached denial
				}
			}
		}
	})
}

// If the other replicas die while a handler runs, its response waits for one RequestTimeout at
// most, however many limits have something to tell them.
func TestResponseWaitsOnceForSilentReplicas(t *testing.T) {
	sim.Long(t)
	failed := httpmw.OnlyStatus(http.StatusUnauthorized)
	for name, x := range map[string]struct {
		status int
		opts   []httpmw.Option
	}{
		"a good login":  {200, []httpmw.Option{failed}},
		"a bad login":   {401, []httpmw.Option{failed}},
		"a higher cost": {200, []httpmw.Option{httpmw.CostAfter(func(int, http.Header) int64 { return 3 })}},
		"SetCost":       {200, []httpmw.Option{httpmw.Cost(4), httpmw.CostByHandler()}},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(s *sim.Cluster) {
				requester, owner := s.Replicas[0], s.Replicas[1]
				limits := httpmw.New(requester.Node, httpmw.ClientIP(), httpmw.Log(slog.New(slog.DiscardHandler)))
				for _, name := range []string{"user", "address", "tenant"} {
					rule := bucket.MustRule(name, "5/hour")
					limits = limits.With(rule, append(x.opts, httpmw.Const(owner.KeyOf(rule, 0)))...)
				}
				slots := bucket.MustRule("slots", "2 concurrent")
				var start time.Time
				limits.With(slots, httpmw.Const(owner.KeyOf(slots, 0))).Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					s.Net.Partition(sim.Hosts(s.Replicas[:1]), sim.Hosts(s.Replicas[1:]))
					start = time.Now()
					httpmw.SetCost(r.Context(), 1)
					w.WriteHeader(x.status)
				})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/", nil))
				if waited := time.Since(start); waited > sim.RequestTimeout {
					s.Errorf("the response has waited for %v", waited)
				}
			})
		})
	}
}
