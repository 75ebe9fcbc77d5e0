package httpmw_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// sink is a ResponseWriter that discards everything.
type sink struct{ header http.Header }

func (s sink) Header() http.Header       { return s.header }
func (sink) Write(b []byte) (int, error) { return len(b), nil }
func (sink) WriteHeader(int)             {}

var (
	plenty     = bucket.Limit{Count: 1e12, Per: time.Second}
	sixNames   = [...]string{"Ratelimit", "Ratelimit-Policy", "X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset", "Access-Control-Expose-Headers"}
	allHeaders = httpmw.Responses{X: httpmw.XRateLimit(), Expose: true}
	noHeaders  = httpmw.Responses{Draft: httpmw.NoDraft}
)

// BenchmarkMiddleware measures a handler without a limit, and with the limits of a standalone node.
// The rows "the middleware alone" have a limiter that does no work.
func BenchmarkMiddleware(b *testing.B) {
	limits := func(key httpmw.Key, opts ...httpmw.Option) *httpmw.Limits {
		return httpmw.New(newNode(b), key, opts...)
	}
	proxied := httpmw.ClientIP(netip.MustParsePrefix("192.0.2.0/24"))
	api := limits(httpmw.ClientIP()).With(newRule(b, plenty))
	tenASecond := bucket.Limit{Count: 10, Per: time.Second}
	alone := func(a httpmw.Responses) http.Handler {
		fake := always(b, bucket.Decision{Allowed: true, Limit: tenASecond, Remaining: 9, ResetAfter: time.Second})
		return httpmw.New(fake, httpmw.ClientIP(), a).With(newRule(b, tenASecond)).Wrap(silent())
	}
	for _, c := range []struct {
		name    string
		handler http.Handler
	}{
		{"bare", silent()},
		{"bare, six constant headers", http.HandlerFunc(sixHeaders)},
		{"the middleware alone, no headers", alone(noHeaders)},
		{"the middleware alone, all headers", alone(allHeaders)},
		{"limited by a constant", limits(everybody).With(newRule(b, plenty)).Wrap(silent())},
		{"limited by address", api.Wrap(silent())},
		{"limited by forwarded address", limits(proxied).With(newRule(b, plenty)).Wrap(silent())},
		{"limited by header", limits(httpmw.Header("X-Api-Key")).With(newRule(b, plenty)).Wrap(silent())},
		{"limited by address, no headers", limits(httpmw.ClientIP(), noHeaders).With(newRule(b, plenty)).Wrap(silent())},
		{"limited by address, all headers", limits(httpmw.ClientIP(), allHeaders).With(newRule(b, plenty)).Wrap(silent())},
		{"two limits", limits(httpmw.ClientIP()).With(newRule(b, plenty)).Rule("other", "1000000000/second").Wrap(silent())},
		{"a limit in a limit", limits(httpmw.ClientIP()).Rule("other", "1000000000/second").Wrap(api.Wrap(silent()))},
		{"denied", limits(everybody).Rule("none", "0/second").Wrap(silent())},
		{"denied under two limits", limits(httpmw.ClientIP()).Rule("rate", "1/hour").Rule("quota", "1000/month").Wrap(silent())},
		{"without a key", limits(httpmw.Header("X-Absent")).With(newRule(b, plenty)).Wrap(silent())},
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

func request() *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.Header.Set("X-Api-Key", "0123456789abcdef")
	r.Header.Set("X-Forwarded-For", "198.51.100.1, 203.0.113.7")
	return r
}

// BenchmarkRuleBy shows that the cost of a request doesn't depend on the number of rules.
func BenchmarkRuleBy(b *testing.B) {
	for _, n := range []int{1, 10, 300, 100_000} {
		b.Run(fmt.Sprint(n, " rules"), func(b *testing.B) {
			rules := make([]*bucket.Rule, n)
			for i := range rules {
				rules[i] = bucket.MustRule(fmt.Sprint("tenant ", i), fmt.Sprint(1_000_000_000+i, "/second"))
			}
			next := 0
			h := httpmw.New(newNode(b), everybody).RuleBy(func(*http.Request) *bucket.Rule {
				next++
				return rules[next%n]
			}).Wrap(silent())
			w, r := sink{http.Header{}}, request()
			b.ReportAllocs()
			for b.Loop() {
				clear(w.header)
				h.ServeHTTP(w, r)
			}
		})
	}
}

// BenchmarkRefusalOverTCP compares a 429 under two limits with the cheapest one that net/http can
// send.
func BenchmarkRefusalOverTCP(b *testing.B) {
	for name, handler := range map[string]http.Handler{
		"bare":    http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "", http.StatusTooManyRequests) }),
		"limited": httpmw.New(newNode(b), httpmw.ClientIP()).Rule("rate", "1/hour").Rule("quota", "1000/month").Wrap(silent()),
	} {
		b.Run(name, func(b *testing.B) {
			server := httptest.NewServer(handler)
			defer server.Close()
			b.ReportAllocs()
			for b.Loop() {
				response, err := server.Client().Get(server.URL)
				setup.Must(b, err)
				_, _ = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
			}
		})
	}
}
