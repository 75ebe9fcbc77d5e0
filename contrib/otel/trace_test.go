package otel_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/otel"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// The span of the request has the decision of the middleware. No further span is made.
func TestSpanOfARequest(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	tracer := trace.NewTracerProvider(trace.WithSpanProcessor(recorder)).Tracer("test")
	limiter := otel.Trace(node(t, "a"))
	handler := httpmw.New(limiter, httpmw.Header("X-User")).Rule("api", "1/hour").Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for range 2 {
		ctx, span := tracer.Start(t.Context(), "GET /")
		request := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		request.Header.Set("X-User", secretKey)
		handler.ServeHTTP(httptest.NewRecorder(), request)
		span.End()
	}
	spans := recorder.Ended()
	if len(spans) != 2 {
		t.Fatalf("recorded %d spans, want 2", len(spans))
	}
	for i, want := range []string{
		"shoal.rule=api shoal.limit=1 per 1 hour shoal.outcome=allowed shoal.reason=none",
		"shoal.rule=api shoal.limit=1 per 1 hour shoal.outcome=denied shoal.reason=limit",
	} {
		var got strings.Builder
		for _, a := range spans[i].Attributes() {
			fmt.Fprintf(&got, "%s=%s ", a.Key, a.Value.String())
		}
		if !strings.Contains(got.String(), want) || strings.Contains(got.String(), secretKey) {
			t.Errorf("span %d has %s, want %s", i, got.String(), want)
		}
	}
}

// TakeAll shows the denial, a later call leaves nothing of an earlier one, Acquire is traced, too, and calls
// without a recorded span work.
func TestSpansOfOtherMethods(t *testing.T) {
	recorder := tracetest.NewSpanRecorder()
	tracer := trace.NewTracerProvider(trace.WithSpanProcessor(recorder)).Tracer("test")
	limiter := otel.Trace(node(t, "a"))
	none, some := bucket.MustRule("none", "0/hour"), bucket.MustRule("some", "9/hour", bucket.WithMode(bucket.Shadow))
	slots := bucket.MustRule("slots", "1 concurrent")

	ctx, span := tracer.Start(t.Context(), "all")
	if ds, err := limiter.TakeAll(ctx, []bucket.Charge{{Rule: some, Key: "a", Tokens: 10}, {Rule: none, Key: "a", Tokens: 1}}); err != nil || ds[1].Allowed {
		t.Errorf("TakeAll(some, none) = %+v, %v; want the second denied", ds, err)
	}
	span.End()
	ctx, span = tracer.Start(t.Context(), "failed")
	if _, err := limiter.TakeAll(ctx, []bucket.Charge{{Rule: some, Key: "a", Tokens: 1}, {}}); err == nil {
		t.Error("TakeAll(some, no rule) = nil, want an error")
	}
	span.End()
	ctx, span = tracer.Start(t.Context(), "shadow")
	if d, err := limiter.Take(ctx, some, "a", 10); err != nil || !d.WouldDeny {
		t.Errorf("Take(some, 10) = %+v, %v; want WouldDeny", d, err)
	}
	span.End()
	ctx, span = tracer.Start(t.Context(), "slot")
	_, _ = limiter.Take(ctx, none, "a", 1)
	release, d, err := limiter.Acquire(ctx, slots, "a")
	if err != nil || !d.Allowed {
		t.Errorf("Acquire() = %+v, %v; want allowed", d, err)
	}
	release()
	span.End()
	if d, err := limiter.Take(t.Context(), none, "a", 1); err != nil || d.Allowed {
		t.Errorf("Take(none) without a span = %+v, %v; want denied", d, err)
	}
	var got []string
	for _, s := range recorder.Ended() {
		words := map[attribute.Key]string{}
		for _, a := range s.Attributes() {
			words[a.Key] = a.Value.String()
		}
		got = append(got, fmt.Sprintf("%s: %s %s %s %q", s.Name(), words["shoal.rule"], words["shoal.outcome"], words["shoal.reason"], words["shoal.retry_after"]))
	}
	if want := `[all: none denied limit "-1" failed:    "" shadow: some would_deny limit "-1" slot: slots allowed none "0"]`; fmt.Sprint(got) != want {
		t.Errorf("spans = %v, want %s", got, want)
	}
}

func TestSpanShowsTheWaitAndWhoDecided(t *testing.T) {
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		requester, owner, rule := s.Replicas[0], s.Replicas[1], bucket.MustRule("api", "9/hour")
		key := owner.KeyOf(rule, 0)
		check := func(path string, least time.Duration) {
			ctx, span := trace.NewTracerProvider().Tracer("test").Start(s.Context(), "GET /")
			began := time.Now()
			_, _ = otel.Trace(requester.Node).Take(ctx, rule, key, 1)
			took := time.Since(began)
			got := map[attribute.Key]any{}
			for _, a := range span.(trace.ReadOnlySpan).Attributes() {
				got[a.Key] = a.Value.AsInterface()
			}
			if took < least || got["shoal.wait"] != took.Seconds() || got["shoal.path"] != path || got["shoal.owner"] != owner.Name() {
				s.Errorf("after %v: %v, want the path %s", took, got, path)
			}
		}
		check("forwarded", 0)
		s.Crash(owner)
		check("standby", 100*time.Millisecond)
	})
}

// The node counts a peek that decides a request, although the middleware knows only the wrapper.
func TestPeekFirstIsCountedThroughTrace(t *testing.T) {
	n := node(t, "a")
	limits := httpmw.New(otel.Trace(n), httpmw.ClientIP()).Rule("peeked", "1/hour", httpmw.PeekFirst(), httpmw.OnlyStatus(http.StatusNotFound))
	for range 3 {
		limits.Wrap(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
	}
	counts := map[string]int64{}
	for _, d := range n.Metrics().Decisions {
		counts[fmt.Sprint(d.Rule, " ", d.Outcome)] += d.Count
	}
	if counts["peeked allowed"] != 1 || counts["peeked denied"] != 2 {
		t.Errorf("decisions = %v, want 1 allowed and 2 denied under the rule peeked", counts)
	}
}
