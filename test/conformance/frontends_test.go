package conformance

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"time"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"github.com/gin-gonic/gin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
)

// frontend sends a request as its users would, and calls serve if the request may pass. The error is a
// refusal of the rule.
type frontend func(w *world, r request, serve func()) (answer, error)

var frontends = map[string]frontend{"httpmw": viaHTTP, "gin": viaGin, "Fiber": viaFiber, "grpcmw": viaGRPC, "auth": viaAuth, "JSON": viaJSON, "Envoy": viaEnvoy}

// answer is what the client is told.
type answer struct {
	isDenied   bool
	retryAfter string
	showsLimit bool
	limits     string // the RateLimit field
	reset      string // the seconds in X-RateLimit-Reset, or in its equivalent; empty for gRPC
}

var resetField = httpmw.XFields{Reset: "X-RateLimit-Reset", Delta: true}

func answerOf(w *httptest.ResponseRecorder) (answer, error) {
	if w.Code >= 300 && w.Code != http.StatusTooManyRequests {
		return answer{}, fmt.Errorf("%d %s", w.Code, w.Body)
	}
	h := w.Header()
	return answer{w.Code == http.StatusTooManyRequests, h.Get("Retry-After"), h.Get("RateLimit")+h.Get("RateLimit-Policy") != "", h.Get("RateLimit"), h.Get(resetField.Reset)}, nil
}

// header returns the headers with the values of the request.
func (r request) header() http.Header {
	h := http.Header{"X-Forwarded-For": {"198.51.100.1"}}
	for _, c := range r.charges {
		h.Set(headers[c.by], c.value)
	}
	return h
}

func (r request) http(target string) *http.Request {
	h := httptest.NewRequest("GET", target, nil)
	h.Header = r.header()
	return h
}

func httpLimits(w *world, r request) *httpmw.Limits {
	limits := httpmw.New(w.limiter(), httpmw.TrustHops(1), httpmw.Responses{X: resetField})
	for _, c := range r.charges {
		var options []httpmw.Option
		if c.by != address {
			options = append(options, httpmw.Header(headers[c.by]))
		}
		if c.isFree {
			options = append(options, httpmw.Cost(0))
		}
		if r.cost > 0 {
			options = append(options, httpmw.Cost(r.cost))
		}
		if r.costAfterwards > 0 {
			options = append(options, httpmw.CostByHandler())
		}
		limits = limits.With(w.rule(c), options...)
	}
	return limits
}

func (r request) handler(serve func()) http.HandlerFunc {
	return func(w http.ResponseWriter, h *http.Request) {
		serve()
		if r.costAfterwards > 0 {
			httpmw.SetCost(h.Context(), r.costAfterwards)
		}
		w.WriteHeader(http.StatusOK)
	}
}

func record(h http.Handler, r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func viaHTTP(w *world, r request, serve func()) (answer, error) {
	return answerOf(record(httpLimits(w, r).Wrap(r.handler(serve)), r.http("/")))
}

func viaGin(w *world, r request, serve func()) (answer, error) {
	router := gin.New()
	router.GET("/", ginmw.Middleware(httpLimits(w, r)), gin.WrapF(r.handler(serve)))
	return answerOf(record(router, r.http("/")))
}

func viaFiber(w *world, r request, serve func()) (answer, error) {
	return answerOf(record(fiberApp(httpLimits(w, r), r.handler(serve)), r.http("/")))
}

// stream collects the metadata of a response.
type stream struct{ metadata.MD }

func (s *stream) Method() string                  { return "/test/Call" }
func (s *stream) SetHeader(md metadata.MD) error  { s.MD = metadata.Join(s.MD, md); return nil }
func (s *stream) SendHeader(md metadata.MD) error { return s.SetHeader(md) }
func (s *stream) SetTrailer(md metadata.MD) error { return s.SetHeader(md) }

// proxyAddress is the other end of a connection.
type proxyAddress struct{}

func (proxyAddress) Network() string { return "tcp" }
func (proxyAddress) String() string  { return "192.0.2.1:1234" }

func grpcLimits(w *world, r request) *grpcmw.Limits {
	limits := grpcmw.New(w.limiter(), grpcmw.TrustHops(1))
	for _, c := range r.charges {
		var options []grpcmw.Option
		if c.by != address {
			options = append(options, grpcmw.Metadata(headers[c.by]))
		}
		if c.isFree {
			options = append(options, grpcmw.Cost(0))
		}
		if r.cost > 0 {
			options = append(options, grpcmw.Cost(r.cost))
		}
		if r.costAfterwards > 0 {
			options = append(options, grpcmw.CostByHandler())
		}
		limits = limits.With(w.rule(c), options...)
	}
	return limits
}

// grpc returns the context of a call with the values of the request.
func (r request) grpc(ctx context.Context, response *stream) context.Context {
	md := metadata.MD{}
	for name, values := range r.header() {
		md.Set(name, values...)
	}
	ctx = peer.NewContext(metadata.NewIncomingContext(ctx, md), &peer.Peer{Addr: proxyAddress{}})
	return grpc.NewContextWithServerTransportStream(ctx, response)
}

func viaGRPC(w *world, r request, serve func()) (answer, error) {
	response := new(stream)
	ctx := r.grpc(w.Context(), response)
	_, err := grpcLimits(w, r).Unary()(ctx, nil, &grpc.UnaryServerInfo{FullMethod: response.Method()}, func(ctx context.Context, _ any) (any, error) {
		serve()
		if r.costAfterwards > 0 {
			grpcmw.SetCost(ctx, r.costAfterwards)
		}
		return nil, nil
	})
	if err != nil && status.Code(err) != codes.ResourceExhausted {
		return answer{}, err
	}
	return answer{err != nil, cmp.Or(response.Get("retry-after")...), len(response.MD) > 0, cmp.Or(response.Get("ratelimit")...), ""}, nil
}

func (w *world) api() http.Handler {
	api, err := httpapi.New(w.node, httpapi.Options{Rule: w.rules.Rule, NoToken: true, X: resetField})
	w.must(err)
	return api
}

func viaAuth(w *world, r request, serve func()) (answer, error) {
	c := r.charges[0]
	target := "http://localhost/auth/" + url.PathEscape(c.fullName())
	if c.by != address {
		target += "/header/" + headers[c.by]
	}
	a, err := answerOf(record(w.api(), r.http(target)))
	if err == nil && !a.isDenied {
		serve()
	}
	return a, err
}

func (w *world) post(path string, body any) *httptest.ResponseRecorder {
	text, err := json.Marshal(body)
	w.must(err)
	r := httptest.NewRequest("POST", "http://localhost"+path, bytes.NewReader(text))
	r.Header.Set("Content-Type", "application/json")
	return record(w.api(), r)
}

// viaJSON does what docs/other-languages.md asks of a client.
func viaJSON(w *world, r request, serve func()) (answer, error) {
	var charges []map[string]any
	for _, c := range r.charges {
		field := cmp.Or(map[string]string{address: "address", authorization: "authorization"}[c.by], "key")
		charge := map[string]any{"rule": c.name(), field: c.value, "cost": max(1, r.cost)}
		if c.isFree {
			charge["cost"] = 0
		}
		if c.plan != "" {
			charge["plan"] = c.plan
		}
		charges = append(charges, charge)
	}
	response := w.post("/take", map[string]any{"charges": charges})
	a, err := answerOf(response)
	if err != nil || a.isDenied {
		return a, err
	}
	var decision struct {
		Delay   float64
		Charges []struct {
			Free    bool
			Charged int64
		}
	}
	w.must(json.Unmarshal(response.Body.Bytes(), &decision))
	time.Sleep(time.Duration(decision.Delay * float64(time.Second)))
	serve()
	for i, c := range decision.Charges {
		if r.costAfterwards > 0 && !c.Free {
			adjustment := maps.Clone(charges[i])
			adjustment["cost"] = r.costAfterwards - c.Charged
			_, adjustErr := answerOf(w.post("/adjust", adjustment))
			err = errors.Join(err, adjustErr)
		}
	}
	return a, err
}

// envoy returns the request with its descriptors. hits is their own hits_addend, or nil.
func (r request) envoy(hits *wrapperspb.UInt64Value) *rls.RateLimitRequest {
	e := &rls.RateLimitRequest{Domain: domain}
	for _, c := range r.charges {
		entries := []*common.RateLimitDescriptor_Entry{{Key: c.by, Value: c.value}}
		if c.plan != "" {
			entries = append(entries, &common.RateLimitDescriptor_Entry{Key: "shoal_plan", Value: c.plan})
		}
		if r.cost > 0 {
			entries = append(entries, &common.RateLimitDescriptor_Entry{Key: "shoal_cost", Value: "in_advance"})
		}
		d := &common.RateLimitDescriptor{Entries: entries, HitsAddend: hits}
		if c.isFree {
			d.HitsAddend = wrapperspb.UInt64(0)
		}
		e.Descriptors = append(e.Descriptors, d)
	}
	return e
}

func (w *world) newEnvoy() (*envoyrls.Service, error) {
	return envoyrls.New(w.limiter(), envoyrls.Rules(func() *rules.Set { return w.rules }), envoyrls.Options{})
}

func viaEnvoy(w *world, r request, serve func()) (answer, error) {
	for _, problem := range envoyrls.Check(w.rules) {
		return answer{}, problem
	}
	service, err := w.envoy()
	if err != nil {
		return answer{}, err
	}
	var hits *wrapperspb.UInt64Value
	if r.cost > 0 || r.costAfterwards > 0 {
		hits = wrapperspb.UInt64(uint64(r.cost))
	}
	response, err := service.ShouldRateLimit(w.Context(), r.envoy(hits))
	if err != nil {
		return answer{}, err
	}
	a := answer{isDenied: response.OverallCode == rls.RateLimitResponse_OVER_LIMIT}
	for _, h := range response.ResponseHeadersToAdd {
		if h.Key == "retry-after" {
			a.retryAfter = h.Value
		}
	}
	for _, s := range response.Statuses {
		a.showsLimit = a.showsLimit || s.CurrentLimit != nil
		if s.CurrentLimit != nil {
			a.reset = fmt.Sprint(s.DurationUntilReset.Seconds)
		}
	}
	if a.isDenied {
		return a, nil
	}
	serve()
	if r.costAfterwards > 0 {
		_, err = service.ShouldRateLimit(w.Context(), r.envoy(wrapperspb.UInt64(uint64(r.costAfterwards))))
	}
	return a, err
}
