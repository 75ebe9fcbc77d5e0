package httpmw_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

// sink is a ResponseWriter that discards everything.
type sink struct{ header http.Header }

func (s sink) Header() http.Header       { return s.header }
func (sink) Write(b []byte) (int, error) { return len(b), nil }
func (sink) WriteHeader(int)             {}

var (
	plenty     = bucket.Limit{Count: 1e12, Per: time.Second}
	sixNames   = [...]string{"Ratelimit", "Ratelimit-Policy", "X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset", "Access-Control-Expose-Headers"}
	allHeaders = httpmw.Answers{X: httpmw.XRateLimit(), Expose: true}
	noHeaders  = httpmw.Answers{Draft: httpmw.NoDraft}
)

// BenchmarkMiddleware measures a handler without a limit, and with the limits of a standalone node.
// The rows "the middleware alone" have a limiter that does no work.
func BenchmarkMiddleware(b *testing.B) {
	limits := func(key httpmw.KeyFunc, opts ...httpmw.Option) *httpmw.Limits {
		return httpmw.New(newNode(b), key, opts...)
	}
	proxied := httpmw.ClientIP(netip.MustParsePrefix("192.0.2.0/24"))
	api := limits(httpmw.ClientIP()).Rule(newRule(b, plenty))
	tenASecond := bucket.Limit{Count: 10, Per: time.Second}
	alone := func(a httpmw.Answers) http.Handler {
		fake := always(bucket.Decision{Allowed: true, Limit: tenASecond, Remaining: 9, ResetAfter: time.Second})
		return httpmw.New(fake, httpmw.ClientIP(), a).Rule(newRule(b, tenASecond)).Wrap(silent())
	}
	for _, c := range []struct {
		name    string
		handler http.Handler
	}{
		{"bare", silent()},
		{"bare, six constant headers", http.HandlerFunc(sixHeaders)},
		{"no limit, only a context and all headers", onlyContext{silent()}},
		{"the middleware alone, no headers", alone(noHeaders)},
		{"the middleware alone, all headers", alone(allHeaders)},
		{"limited by a constant", limits(everybody).Rule(newRule(b, plenty)).Wrap(silent())},
		{"limited by address", api.Wrap(silent())},
		{"limited by forwarded address", limits(proxied).Rule(newRule(b, plenty)).Wrap(silent())},
		{"limited by header", limits(httpmw.Header("X-Api-Key")).Rule(newRule(b, plenty)).Wrap(silent())},
		{"limited by address, no headers", limits(httpmw.ClientIP(), noHeaders).Rule(newRule(b, plenty)).Wrap(silent())},
		{"limited by address, all headers", limits(httpmw.ClientIP(), allHeaders).Rule(newRule(b, plenty)).Wrap(silent())},
		{"two limits", limits(httpmw.ClientIP()).Rule(newRule(b, plenty)).Limit("other", "1000000000/second").Wrap(silent())},
		{"a limit in a limit", limits(httpmw.ClientIP()).Limit("other", "1000000000/second").Wrap(api.Wrap(silent()))},
		{"denied", limits(everybody).Limit("none", "0/second").Wrap(silent())},
		{"without a key", limits(httpmw.Header("X-Absent")).Rule(newRule(b, plenty)).Wrap(silent())},
	} {
		b.Run(c.name, func(b *testing.B) {
			w, r := sink{http.Header{}}, request()
			b.ReportAllocs()
			for b.Loop() {
				clear(w.header)
				c.handler.ServeHTTP(w, r)
			}
		})
	}
}

// sixHeaders shows what the fields alone cost on this machine.
func sixHeaders(w http.ResponseWriter, _ *http.Request) {
	for _, name := range sixNames {
		w.Header().Set(name, "1")
	}
}

// onlyContext has only the steps that the middleware can't avoid: a copy of the request with a new context, the
// clock, and six fields. All values are constants, and share one allocation with the copy.
type onlyContext struct{ next http.Handler }

func (o onlyContext) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := &struct {
		context.Context
		decision bucket.Decision
		now      time.Time
		inner    http.Request
		values   [6]string
	}{Context: r.Context(), decision: bucket.Decision{Allowed: true}, now: time.Now()}
	q.inner = *r.WithContext(q)
	h := w.Header()
	for i, name := range sixNames {
		q.values[i], h[name] = "1", q.values[i:i+1]
	}
	o.next.ServeHTTP(w, &q.inner)
}

func request() *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.Header.Set("X-Api-Key", "0123456789abcdef")
	r.Header.Set("X-Forwarded-For", "198.51.100.1, 203.0.113.7")
	return r
}

// A limit adds at most three allocations to a request, with any set of headers.
func TestAllocations(t *testing.T) {
	rule := newRule(t, plenty)
	for name, answers := range map[string]httpmw.Answers{
		"none": noHeaders, "the draft's": {}, "all": allHeaders, "Draft6": {Draft: httpmw.Draft6}, "Draft7": {Draft: httpmw.Draft7},
		"Draft6 and all others": {Draft: httpmw.Draft6, X: httpmw.XRateLimit(), Expose: true},
	} {
		for way, key := range map[string]httpmw.KeyFunc{"direct": httpmw.ClientIP(), "behind a proxy": httpmw.TrustHops(1)} {
			h := httpmw.New(newNode(t), key, answers).Rule(rule).Wrap(silent())
			w, r := sink{http.Header{}}, request()
			if n := testing.AllocsPerRun(100, func() {
				clear(w.header)
				h.ServeHTTP(w, r)
			}); n > 3 {
				t.Errorf("%s, %s: %v allocations", name, way, n)
			}
		}
	}
}
