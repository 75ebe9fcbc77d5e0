package httpmw_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Behind a reverse proxy with limits of its own, each field appears once, and shows both limits or
// the limit that is nearer to a denial.
func TestFieldsBehindAReverseProxy(t *testing.T) {
	responses := httpmw.Responses{X: httpmw.XRateLimit(), Expose: true}
	for name, x := range map[string]struct {
		inner, outer string // limits
		early        bool   // the service sends early hints first
		limit, left  string
	}{
		"the service is nearer":  {"2/hour", "9/hour", false, `"2 per 1 hour";r=1;t=1800, "9 per 1 hour";r=8;t=400`, "1"},
		"the proxy is nearer":    {"9/hour", "2/hour", false, `"2 per 1 hour";r=1;t=1800, "9 per 1 hour";r=8;t=400`, "1"},
		"equal names":            {"5/hour", "5/hour", false, `"5 per 1 hour";r=4;t=720`, "4"},
		"early hints":            {"2/hour", "9/hour", true, `"2 per 1 hour";r=1;t=1800, "9 per 1 hour";r=8;t=400`, "1"},
		"the service has denied": {"0/hour", "9/hour", false, `"0 per 1 hour";r=0, "9 per 1 hour";r=8;t=400`, "0"},
	} {
		service := httptest.NewServer(httpmw.New(newNode(t), everybody, responses).Rule("service", x.inner).Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if x.early {
				w.WriteHeader(http.StatusEarlyHints)
			}
			fmt.Fprint(w, "served")
		})))
		target, err := url.Parse(service.URL)
		setup.Must(t, err)
		proxy := httptest.NewServer(httpmw.New(newNode(t), everybody, responses).Rule("proxy", x.outer).Wrap(http.StripPrefix("/api", httputil.NewSingleHostReverseProxy(target))))
		response, err := proxy.Client().Get(proxy.URL + "/api/x")
		setup.Must(t, err)
		response.Body.Close()
		for field, values := range response.Header {
			if len(values) != 1 {
				t.Errorf("%s: %s appears %d times: %q, want one value", name, field, len(values), values)
			}
		}
		if got := response.Header; got.Get("RateLimit") != x.limit || got.Get("X-RateLimit-Remaining") != x.left {
			t.Errorf("%s: header = %v, want RateLimit %s and %s remaining", name, got, x.limit, x.left)
		}
		proxy.Close()
		service.Close()
	}
}

// A reverse proxy adds the lines of its service to those that a handler has set. A limit around
// both keeps one line, with the nearest limit.
func TestFieldsOfAHandlerAndItsService(t *testing.T) {
	for _, draft := range []httpmw.Draft{httpmw.Draft11, httpmw.Draft6} {
		for _, counts := range [][2]int64{{2, 5}, {5, 2}, {99, 2}, {2, 2}} {
			responses := httpmw.Responses{Draft: draft, X: httpmw.XRateLimit()}
			limits := httpmw.New(newNode(t), everybody, responses)
			own := newRule(t, bucket.Limit{Count: counts[0], Per: time.Hour})
			proxy := proxyTo(t, limits.Rule("service", fmt.Sprint(counts[1], "/hour")).Wrap(silent()))
			got := send(limits.Rule("app", "9/hour").Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				responses.SetHeaders(w.Header(), own, bucket.Decision{Allowed: true, Limit: own.Limits()[0], Remaining: counts[0] - 1})
				proxy.ServeHTTP(w, r)
			})), "GET", "/").Header()
			wantFieldsOnce(t, got)
			showsNearest := got.Get("RateLimit-Limit") == "2" || strings.Count(got.Get("RateLimit"), `"2 per 1 hour";r=1`) == 1
			if !showsNearest || got.Get("X-RateLimit-Limit") != "2" {
				t.Errorf("%v: header = %v, want the limit of 2 per hour", counts, got)
			}
		}
	}
}

// A reverse proxy takes over the connection of a WebSocket first, and then adds the fields of its
// service.
func TestFieldsOfAnUpgrade(t *testing.T) {
	upgrade := http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	limits := httpmw.New(newNode(t), everybody, httpmw.Responses{X: httpmw.XRateLimit()})
	service := limits.Rule("service", "2/hour").Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		maps.Copy(w.Header(), upgrade)
		w.WriteHeader(http.StatusSwitchingProtocols)
	}))
	proxy := httptest.NewServer(limits.Rule("proxy", "9/hour").Wrap(proxyTo(t, service)))
	defer proxy.Close()
	response, err := proxy.Client().Do(&http.Request{URL: &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String()}, Header: upgrade})
	if err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("Do(upgrade) = %v, %v; want status 101", response, err)
	}
	response.Body.Close()
	wantFieldsOnce(t, response.Header)
}

func proxyTo(t *testing.T, service http.Handler) http.Handler {
	server := httptest.NewServer(service)
	t.Cleanup(server.Close)
	return httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Listener.Addr().String()})
}

func wantFieldsOnce(t *testing.T, h http.Header) {
	t.Helper()
	for field, values := range h {
		if len(values) != 1 {
			t.Errorf("%s has the values %q, want one value", field, values)
		}
	}
}
