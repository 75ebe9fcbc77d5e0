package httpmw_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// These tests send refusals through other layers of middleware.

// gzipWriter is the writer of a home-made gzip middleware, which ignores Content-Length.
type gzipWriter struct {
	http.ResponseWriter
	body *gzip.Writer
}

func (w gzipWriter) Write(b []byte) (int, error) { return w.body.Write(b) }

// lateGzipWriter announces its encoding only with the status.
type lateGzipWriter struct{ gzipWriter }

func (w lateGzipWriter) WriteHeader(status int) {
	w.Header().Set("Content-Encoding", "gzip")
	w.ResponseWriter.WriteHeader(status)
}

// lengthLayers disagree with the refusal about the length of its body.
var lengthLayers = map[string]func(http.ResponseWriter, *http.Request, http.Handler){
	"gzip": func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		w.Header().Set("Content-Encoding", "gzip")
		body := gzip.NewWriter(w)
		defer body.Close()
		next.ServeHTTP(gzipWriter{w, body}, r)
	},
	"late gzip": func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		body := gzip.NewWriter(w)
		defer body.Close()
		next.ServeHTTP(lateGzipWriter{gzipWriter{w, body}}, r)
	},
	"a stale length": func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		w.Header().Set("Content-Length", "5000")
		next.ServeHTTP(w, r)
	},
}

func TestRefusalArrivesWhole(t *testing.T) {
	size.Long(t)
	own := func(w http.ResponseWriter, _ *http.Request, why httpmw.Refusal) { fmt.Fprint(w, why.Decision.Limit) }
	for name, layer := range lengthLayers {
		for body, responses := range map[string]httpmw.Responses{"default": {}, "own": {Refused: own}} {
			t.Run(name+"/"+body, func(t *testing.T) {
				limited := httpmw.New(newNode(t), everybody, responses).Rule("api", "0/hour").Wrap(unserved(t))
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { layer(w, r, limited) }))
				defer server.Close()
				checkWholeRefusal(t, server, "GET", 0, nil)
				checkWholeRefusal(t, server, "HEAD", 0, nil)
				checkWholeRefusal(t, server, "GET", 0, http.Header{"Accept": {"text/html"}})
				checkWholeRefusal(t, server, "POST", 2, http.Header{"Connect-Protocol-Version": {"1"}})
				checkWholeRefusal(t, server, "POST", 100_000, nil)
				checkWholeRefusal(t, server, "POST", 100_000, http.Header{"Connection": {"close"}})
			})
		}
	}
}

func checkWholeRefusal(t *testing.T, server *httptest.Server, method string, uploadBytes int, header http.Header) {
	t.Helper()
	r, err := http.NewRequest(method, server.URL, strings.NewReader(strings.Repeat("x", uploadBytes)))
	setup.Must(t, err)
	r.Header = header
	response, err := server.Client().Do(r)
	setup.Must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	isWhole := method == "HEAD" || strings.Contains(string(body), "0 per 1 hour")
	if response.StatusCode != http.StatusTooManyRequests || err != nil || !isWhole {
		t.Errorf("%s of %d bytes with %v = %d %q, %v; want 429 with the name of the limit", method, uploadBytes, header, response.StatusCode, body, err)
	}
}

// An inner limit denies a costly request, although it has more tokens left than the outer one.
func TestNestedDenialDescribesTheInnerLimit(t *testing.T) {
	direct := func(inner http.Handler) http.Handler { return inner }
	withFallback := func(inner http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			inner.ServeHTTP(httptest.NewRecorder(), r)
			fmt.Fprint(w, "from a cache")
		})
	}
	withoutStatus := func(inner http.Handler) http.Handler { // as if an outer layer rendered errors
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			held := httptest.NewRecorder()
			inner.ServeHTTP(held, r)
			maps.Copy(w.Header(), held.Header())
		})
	}
	const ofInner, ofOuter = "4000 of 10000, reset in 3600", "58 of 60, reset in 2"
	for name, tt := range map[string]struct {
		handler           func(inner http.Handler) http.Handler
		cost, contentType string
		status            int
		want              string
	}{
		"a denial":           {direct, "6000", "text/plain", 429, ofInner},
		"a denied gRPC call": {direct, "6000", "application/grpc", 200, ofInner},
		"a cost too high":    {direct, "20000", "text/plain", 400, ofInner},
		"an invalid cost":    {direct, "-1", "text/plain", 400, ofOuter},
		"a status to come":   {withoutStatus, "6000", "text/plain", 200, ofInner},
		"a fallback":         {withFallback, "6000", "text/plain", 200, ofOuter},
	} {
		synctest.Test(t, func(t *testing.T) {
			node, responses := newNode(t), httpmw.Responses{Draft: httpmw.Draft6, X: httpmw.XRateLimit()}
			responses.X.Delta = true
			inner := httpmw.New(node, everybody, responses, logTo(t.Output())).Rule("inner", "10000/hour fixed", httpmw.CostBy(byHeader))
			responses.Expose = true
			h := httpmw.New(node, everybody, responses).Rule("outer", "60/minute").Wrap(tt.handler(inner.Wrap(silent())))
			send(h, "POST", "/", "X-Cost", "6000")

			w := send(h, "POST", "/", "X-Cost", tt.cost, "Content-Type", tt.contentType)
			get := w.Result().Header.Get
			for _, prefix := range []string{"RateLimit-", "X-RateLimit-"} {
				got := fmt.Sprintf("%s of %s, reset in %s", get(prefix+"Remaining"), get(prefix+"Limit"), get(prefix+"Reset"))
				if w.Code != tt.status || got != tt.want {
					t.Errorf("%s: status %d, and %s* say %s; want %d and %s", name, w.Code, prefix, got, tt.status, tt.want)
				}
			}
			if !strings.Contains(get("RateLimit-Policy"), "60;w=60") || !strings.Contains(get("Access-Control-Expose-Headers"), "Retry-After") {
				t.Errorf("%s: headers = %v, want the policy and the exposed names of the outer limit", name, w.Header())
			}
		})
	}
}
