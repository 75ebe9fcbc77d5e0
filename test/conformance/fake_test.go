package conformance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"google.golang.org/grpc"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/outgoing"
	"github.com/shoal-dev/shoal/test/sim"
)

// comparedCall makes one call for Ann, and describes the answer.
type comparedCall func(w *world, cost int64) (string, error)

// comparedCalls has each method of bucket.Limiter, by its name, and each frontend that accepts a fake.
func comparedCalls() map[string]comparedCall {
	type limiter = bucket.Limiter
	return map[string]comparedCall{
		"Take":        deciding(limiter.Take),
		"TakeAtMost":  deciding(limiter.TakeAtMost),
		"Peek":        deciding(limiter.Peek),
		"Wait":        deciding(limiter.Wait),
		"Adjust":      deciding(limiter.Adjust),
		"Acquire":     acquiring(limiter.Acquire),
		"AcquireWait": acquiring(limiter.AcquireWait),
		"TakeAll": deciding(func(l limiter, ctx context.Context, rule *bucket.Rule, key string, cost int64) (bucket.Decision, error) {
			decisions, err := l.TakeAll(ctx, []bucket.Charge{{Rule: rule, Key: key, Tokens: cost}})
			return decisions[0], err
		}),
		"Settle": deciding(func(l limiter, ctx context.Context, rule *bucket.Rule, key string, cost int64) (bucket.Decision, error) {
			d, _ := l.Take(ctx, rule, key, cost)
			return l.Settle(ctx, d.Receipt, 1-cost) // up from 0, and down from 1
		}),
		"Refund": deciding(func(l limiter, ctx context.Context, rule *bucket.Rule, key string, cost int64) (bucket.Decision, error) {
			d, err := l.Take(ctx, rule, key, cost)
			return d, errors.Join(err, l.Refund(ctx, d.Receipt))
		}),
		"Reset": deciding(func(l limiter, ctx context.Context, rule *bucket.Rule, key string, cost int64) (bucket.Decision, error) {
			if _, isConcurrent := rule.Concurrent(); isConcurrent {
				release, _, _ := l.Acquire(ctx, rule, key)
				defer release()
			} else {
				_, _ = l.Take(ctx, rule, key, cost)
			}
			if err := l.Reset(ctx, rule, key); err != nil {
				return bucket.Decision{}, err
			}
			return l.Peek(ctx, rule, key, cost)
		}),
		"Block": deciding(func(l limiter, ctx context.Context, rule *bucket.Rule, key string, cost int64) (bucket.Decision, error) {
			err := l.Block(ctx, rule, key, time.Minute)
			d, _ := l.Take(ctx, rule, key, cost)
			return d, err
		}),
		"Unblock": deciding(func(l limiter, ctx context.Context, rule *bucket.Rule, key string, cost int64) (bucket.Decision, error) {
			_, _ = l.Take(ctx, rule, key, cost)
			_ = l.Block(ctx, rule, key, time.Minute)
			err := l.Unblock(ctx, rule, key)
			d, _ := l.Take(ctx, rule, key, cost)
			return d, err
		}),
		"AdmitJob": func(w *world, cost int64) (string, error) {
			delay, err := w.limiter().AdmitJob(w.Context(), w.ruleOfAnn(), "ann", cost)
			return delay.String(), err
		},
		"Quota": func(w *world, cost int64) (string, error) {
			_, _ = w.limiter().Take(w.Context(), w.ruleOfAnn(), "ann", cost)
			quota, err := w.limiter().Quota(w.Context(), w.ruleOfAnn(), "ann")
			return fmt.Sprint(quota), err
		},
		"Usage":   usage,
		"InForce": func(w *world, _ int64) (string, error) { return w.limiter().InForce(w.ruleOfAnn(), "ann").Text(), nil },

		"httpmw":                sending(viaHTTP, ann),
		"httpmw with two rules": sending(viaHTTP, ann.and(team, "blue")),
		"gin":                   sending(viaGin, ann),
		"Fiber":                 sending(viaFiber, ann),
		"grpcmw":                sending(viaGRPC, ann),
		"grpcmw with two rules": sending(viaGRPC, ann.and(team, "blue")),
		"Envoy":                 sending(viaEnvoy, ann),
		"Envoy with two rules":  sending(viaEnvoy, ann.and(team, "blue")),
		"outgoing.Transport":    viaTransport,
		"outgoing.Interceptor":  viaInterceptor,
	}
}

// On a fresh key, the fake of package buckettest gives the same answer as a node, and counts the same.
func TestFakeAnswersLikeANode(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	calls := comparedCalls()
	for method := range reflect.TypeFor[bucket.Limiter]().Methods() {
		if method.IsExported() && calls[method.Name] == nil {
			t.Errorf("comparedCalls lacks the method %s", method.Name)
		}
	}
	for _, rule := range comparedRules() {
		t.Run(rule, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				node := s.StartAlone().Node
				for _, name := range slices.Sorted(maps.Keys(calls)) {
					for cost := range int64(2) {
						for _, difference := range compare(s.T, node, calls[name], rule, cost) {
							s.Errorf("%s with a cost of %d: %s", name, cost, difference)
						}
					}
				}
			})
		})
	}
}

// comparedRules returns each kind of limit, with counts of 0 and 10, in each mode.
func comparedRules() (texts []string) {
	for _, limit := range []string{"/hour", "/hour leaky", "/hour fixed", "/hour sliding", "/hour log", "/day calendar", "/hour; 20/day", "/hour; low priority 20%", " concurrent"} {
		for _, mode := range []bucket.Mode{bucket.Enforce, bucket.Shadow, bucket.Off} {
			texts = append(texts, fmt.Sprint("0", limit, "; mode ", mode), fmt.Sprint("10", limit, "; mode ", mode))
		}
	}
	return append(texts, "10/hour; 10/day", "10/day; 10/hour")
}

// compare makes the call on a new fake and on the node, and then resets the node's keys.
func compare(t *testing.T, node *cluster.Node, call comparedCall, rule string, cost int64) (differences []string) {
	usersTest := &lenientTest{T: t}
	onFake, onNode := &world{T: t, fake: buckettest.New(usersTest)}, &world{T: t, node: node}
	for _, w := range []*world{onFake, onNode} {
		w.envoy = w.newEnvoy
		w.load(fmt.Sprintf("rules: {site/user: %s, site/team: 100/hour}", rule))
	}
	defer node.Reset(t.Context(), onNode.ruleOfAnn(), "ann")
	defer node.Reset(t.Context(), onNode.rule(charge{by: team}), "blue")

	got, gotErr := call(onFake, cost)
	want, wantErr := call(onNode, cost)
	if got != want || kindOf(gotErr) != kindOf(wantErr) {
		differences = append(differences, fmt.Sprintf("the answers differ\nfake: %s, %v\nnode: %s, %v", got, gotErr, want, wantErr))
	}
	if usersTest.failure != "" && wantErr == nil {
		differences = append(differences, "a node accepts the call, but the fake fails the test: "+usersTest.failure)
	}
	got, _ = usage(onFake, cost)
	want, _ = usage(onNode, cost)
	if got != want {
		differences = append(differences, fmt.Sprintf("the usage differs\nfake: %s\nnode: %s", got, want))
	}
	return differences
}

// lenientTest is a test that records its failure, and goes on.
type lenientTest struct {
	*testing.T
	failure string
}

func (t *lenientTest) Errorf(format string, args ...any) { t.failure = fmt.Sprintf(format, args...) }

// kindOf returns the text of the error of package bucket that err wraps, or else the text of err.
func kindOf(err error) string {
	for _, kind := range []error{bucket.ErrBadCost, bucket.ErrBadReceipt, bucket.ErrNever, bucket.ErrNoDebt, bucket.ErrNotRateLimit, bucket.ErrNotConcurrencyLimit} {
		if errors.Is(err, kind) {
			return kind.Error()
		}
	}
	return fmt.Sprint(err)
}

func (w *world) ruleOfAnn() *bucket.Rule { return w.rule(ann.charges[0]) }

func usage(w *world, _ int64) (string, error) {
	u, err := w.limiter().Usage(w.Context(), w.ruleOfAnn(), "ann")
	text := fmt.Sprint("blocked for ", u.BlockedFor)
	for _, l := range u.Limits {
		text += fmt.Sprintf("; used %d, remaining %d, debt %d", l.Used, l.Remaining, l.Debt)
	}
	return text, err
}

// describe leaves out the lengths of waits, which the fake doesn't model.
func describe(d bucket.Decision) string {
	return fmt.Sprintf("allowed %t, would deny %t, reason %v, limit %v, remaining %d, never %t, charged %d, free %t",
		d.Allowed, d.WouldDeny, d.Reason, d.Limit, d.Remaining, d.RetryAfter == bucket.Never, d.Receipt.Tokens(), d.Receipt.IsFree())
}

func deciding(method func(bucket.Limiter, context.Context, *bucket.Rule, string, int64) (bucket.Decision, error)) comparedCall {
	return func(w *world, cost int64) (string, error) {
		d, err := method(w.limiter(), w.Context(), w.ruleOfAnn(), "ann", cost)
		return describe(d), err
	}
}

func acquiring(method func(bucket.Limiter, context.Context, *bucket.Rule, string) (func(), bucket.Decision, error)) comparedCall {
	return func(w *world, _ int64) (string, error) {
		release, d, err := method(w.limiter(), w.Context(), w.ruleOfAnn(), "ann")
		release()
		return describe(d), err
	}
}

func sending(via frontend, r request) comparedCall {
	return func(w *world, cost int64) (text string, err error) {
		defer func() {
			if p := recover(); p != nil { // a Go middleware refuses a cost under a concurrency limit
				err = fmt.Errorf("%v", p)
			}
		}()
		served := 0
		a, err := via(w, r.freeIf(cost == 0), func() { served++ })
		return fmt.Sprintf("served %d, denied %t, retry after %q, shows a limit %t", served, a.isDenied, a.retryAfter, a.showsLimit), err
	}
}

// provider counts the requests that reach it.
type provider struct{ served int }

func (p *provider) RoundTrip(*http.Request) (*http.Response, error) {
	p.served++
	return httptest.NewRecorder().Result(), nil
}

func viaTransport(w *world, cost int64) (string, error) {
	var p provider
	transport := &outgoing.Transport{Limiter: w.limiter(), Rule: w.ruleOfAnn(), Base: &p, Cost: func(*http.Request) int64 { return cost }}
	_, err := transport.RoundTrip(httptest.NewRequest("GET", "http://ann/", nil))
	return fmt.Sprint("served ", p.served), err
}

func viaInterceptor(w *world, cost int64) (string, error) {
	interceptor := &outgoing.Interceptor{
		Limiter: w.limiter(), Rule: w.ruleOfAnn(),
		Key:  func(context.Context, string) string { return "ann" },
		Cost: func(context.Context, string, any) int64 { return cost },
	}
	served := 0
	err := interceptor.Unary()(w.Context(), "/test/Call", nil, nil, new(grpc.ClientConn), func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
		served++
		return nil
	})
	return fmt.Sprint("served ", served), err
}
