package conformance

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/contrib/otel"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
)

// This file sends the requests of witnesses_test.go through each frontend.

// testimony is what the client and the handler learn about a request.
type testimony struct {
	isDenied    bool
	status      int // of httpmw
	header      http.Header
	body        string // of a denial
	remaining   *int64 // in the answer of the JSON API, or as Envoy would show it
	fromContext string // the rule
	servedAt    time.Time
}

const (
	customer    = "ann"
	handlerCost = 3
	penaltyName = "abuse"
)

// layers returns the limits of the outer and the inner middleware.
func layers[L interface {
	With(*bucket.Rule, ...O) L
	SharedPenalty(string, string, ...O) L
}, O any](s *trial, empty L, options func(routeLimit) []O) (outer, inner L) {
	outer, inner = empty, empty
	if s.penalty != "" {
		outer = outer.SharedPenalty(penaltyName, s.penalty)
	}
	for _, l := range s.limits {
		if l.isInner {
			inner = inner.With(l.rule, options(l)...)
		} else {
			outer = outer.With(l.rule, options(l)...)
		}
	}
	return outer, inner
}

// optionsFor returns a function that selects the options of a limit.
func optionsFor[O any](cost func(int64) O, byHandler, peekFirst O) func(routeLimit) []O {
	return func(l routeLimit) []O {
		return []O{cost(l.cost), byHandler, peekFirst}[:l.charging]
	}
}

func (s *trial) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (s *trial) sendHTTP(ctx context.Context) (t testimony) {
	empty := httpmw.New(otel.Trace(&s.spy), httpmw.Header("X-User"), httpmw.Log(s.logger()), httpmw.Responses{X: xSeconds()})
	outer, inner := layers(s, empty, optionsFor(httpmw.Cost, httpmw.CostByHandler(), httpmw.PeekFirst()))
	w := record(outer.Wrap(inner.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.fromContext, t.servedAt = httpmw.FromContext(r.Context()).Rule, time.Now()
		httpmw.SetCost(r.Context(), handlerCost)
		w.WriteHeader(http.StatusOK)
	}))), by(user, customer).http("/").WithContext(ctx))
	t.isDenied, t.status, t.header, t.body = w.Code != http.StatusOK, w.Code, w.Header(), w.Body.String()
	return t
}

func xSeconds() httpmw.XFields {
	x := httpmw.XRateLimit()
	x.Delta = true
	return x
}

func (s *trial) sendGRPC(ctx context.Context) (t testimony) {
	empty := grpcmw.New(otel.Trace(&s.spy), grpcmw.Metadata("x-user"), grpcmw.Log(s.logger()))
	outer, inner := layers(s, empty, optionsFor(grpcmw.Cost, grpcmw.CostByHandler(), grpcmw.PeekFirst()))
	response, info := new(stream), new(grpc.UnaryServerInfo)
	_, err := outer.Unary()(by(user, customer).grpc(ctx, response), nil, info, func(ctx context.Context, _ any) (any, error) {
		return inner.Unary()(ctx, nil, info, func(ctx context.Context, _ any) (any, error) {
			t.fromContext, t.servedAt = grpcmw.FromContext(ctx).Rule, time.Now()
			grpcmw.SetCost(ctx, handlerCost)
			return nil, nil
		})
	})
	t.isDenied, t.header, t.body = err != nil, http.Header{}, status.Convert(err).Message()
	for name, values := range response.MD {
		t.header[http.CanonicalHeaderKey(name)] = values
	}
	return t
}

// sendJSON gets the node's answers by Peek, because the API accepts no wrapper of the node.
func (s *trial) sendJSON(ctx context.Context) (t testimony) {
	var charges []map[string]any
	var rules []*bucket.Rule
	for _, l := range s.limits {
		_, err := s.spy.Peek(ctx, l.rule, customer, l.cost)
		s.must(err)
		charge := map[string]any{"rule": l.rule.Name(), "key": customer, "cost": l.cost}
		if l.rule.Plan() != "" {
			charge["plan"] = l.rule.Plan()
		}
		charges, rules = append(charges, charge), append(rules, l.rule)
	}
	api, err := httpapi.New(s.node, httpapi.Options{Rule: httpapi.Rules(rules...), NoToken: true, X: xSeconds()})
	s.must(err)
	body, err := json.Marshal(map[string]any{"charges": charges})
	s.must(err)
	r := httptest.NewRequest("POST", "http://localhost/take", strings.NewReader(string(body)))
	r.Header.Set("Content-Type", "application/json")
	w := record(api, r)
	var answer struct {
		Remaining *int64
		Charges   []struct{ Remaining *int64 }
	}
	s.must(json.Unmarshal(w.Body.Bytes(), &answer))
	for i, c := range answer.Charges {
		switch a := s.spy.answers[rules[i].Name()]; {
		case c.Remaining == nil: // skipped after another one's denial
			delete(s.spy.answers, rules[i].Name())
		case a.decided.Allowed && w.Code != http.StatusOK: // not charged after all
			a.latest, err = s.node.Peek(ctx, rules[i], customer, 0)
			s.must(err)
		}
	}
	return testimony{isDenied: w.Code != http.StatusOK, header: w.Header(), body: w.Body.String(), remaining: answer.Remaining}
}

// Find implements envoyrls.Source.
func (s *trial) Find(_ string, entries []*common.RateLimitDescriptor_Entry) (envoyrls.Match, bool) {
	return envoyrls.Match{Rule: s.limit(entries[0].Key).rule, Key: customer}, true
}

func (s *trial) sendEnvoy(ctx context.Context) (t testimony) {
	service, err := envoyrls.New(otel.Trace(&s.spy), s, envoyrls.Options{Headers: httpmw.Responses{X: xSeconds()}.SetHeaders})
	s.must(err)
	var r request
	for _, l := range s.limits {
		r = r.and(l.rule.Name(), customer)
	}
	response, err := service.ShouldRateLimit(ctx, r.envoy(nil))
	s.must(err)
	t = testimony{isDenied: response.OverallCode != rls.RateLimitResponse_OK, header: http.Header{}}
	for _, h := range response.ResponseHeadersToAdd {
		t.header.Add(h.Key, h.Value)
	}
	// Envoy shows the first of the limits with the fewest tokens.
	shown := slices.DeleteFunc(response.Statuses, func(s *rls.RateLimitResponse_DescriptorStatus) bool { return s.CurrentLimit == nil })
	if len(shown) > 0 {
		first := slices.MinFunc(shown, func(a, b *rls.RateLimitResponse_DescriptorStatus) int {
			return cmp.Compare(a.LimitRemaining, b.LimitRemaining)
		})
		t.remaining = new(int64(first.LimitRemaining))
		if got, want := first.DurationUntilReset.Seconds, fieldItems(t.header, "RateLimit")[0].parameter("t"); first.LimitRemaining == 0 && got < want {
			s.Errorf("Envoy shows a reset in %d s, but there are no tokens for %d s", got, want)
		}
	}
	return t
}
