package tutorials_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/atlas"
	"github.com/shoal-dev/shoal/cmd/demo/tutorials"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/simnet"
)

// exchange is a number of equal requests, and their answer.
type exchange struct {
	second  float64 // of the minute in which the test begins
	count   int
	request string // the method and the path
	header  string // "X-User: ann", or ""
	status  int
	body    string // how the body begins
	answer  string // headers in lines, such as "Retry-After: 10". Without a value the header is missing
}

const (
	flaskPage = "<!doctype html>\n<html lang=en>\n<title>429 Too Many Requests</title>\n<h1>Too Many Requests</h1>\n<p>1 per 10 second</p>\n"
	noLimit   = "RateLimit:\nRateLimit-Policy:\nX-RateLimit-Limit:\nRetry-After:"
	defaults  = "RateLimit-Policy: \"200 per 1 day fixed\";q=200;w=86400, \"50 per 1 hour fixed\";q=50;w=3600"
	john      = "Authorization: Basic am9obl9kb2U6RVhBTVBMRV9QQVNTV09SRA==" // john_doe:EXAMPLE_PASSWORD
	jane      = "Authorization: Basic amFuZV9kb2U6RVhBTVBMRV9QQVNTV09SRA==" // jane_doe:EXAMPLE_PASSWORD
)

var exchanges = []exchange{
	{0, 20, "GET /tutorial/test", "", 200, "Hello, World!", noLimit},
	{0, 1, "POST /tutorial/resource/test", "", 200, `{"message":"This was a POST"}`, "RateLimit: \"1 per 10 second fixed\";r=0;t=10\nRetry-After:"},
	{0, 3, "GET /tutorial/resource/test", "", 429, flaskPage, "Retry-After: 10\nContent-Type: text/html; charset=utf-8"},
	{0, 1, "GET /tutorial/resource/test", "Accept: application/json", 429, "{", "Content-Type: application/problem+json"},
	{0, 1, "GET /tutorial/resource/other", "", 200, `{"message":"This is another"}`, ""},
	{0, 1, "GET /tutorial/resource/third", "", 200, `{"message":"This is a third"}`, ""},

	{0, 10, "GET /tour/", "", 200, "Welcome to my Flask API", "RateLimit-Policy: \"10 per 1 minute fixed\";q=10;w=60"},
	{0, 1, "GET /tour/", "", 429, "", "Retry-After: 60"},
	{0, 50, "GET /tour/plain", "", 200, "plain", defaults},
	{0, 1, "GET /tour/plain", "", 429, "", "Retry-After: 3600"},
	{0, 1, "GET /tour/other", "", 200, "other", defaults},
	{0, 1, "GET /tour/ping/", "", 200, "pong", ""},
	{0, 1, "GET /tour/ping/", "", 429, "", "Retry-After: 1"},
	{0, 60, "GET /tour/exempt", "", 200, "pong", noLimit},
	{0, 2, "GET /tour/key", "X-API-Key: a", 200, "yours", ""},
	{0, 1, "GET /tour/key", "X-API-Key: a", 429, "", ""},
	{0, 1, "GET /tour/key", "X-API-Key: b", 200, "yours", ""},
	{0, 1, "GET /tour/key", "", 400, "", ""},
	{0, 1, "GET /tour/answer", "", 200, "fine", ""},
	{0, 1, "GET /tour/answer", "", 429, "You have exceeded your rate-limit", ""},
	{0, 1, "GET /tour/several", "", 200, "fine", ""},
	{0, 1, "GET /tour/several", "", 429, "", "Retry-After: 60"},
	{0, 1, "GET /tour/three", "", 200, "fine", ""},
	{0, 1, "GET /tour/three", "", 429, "", "Retry-After: 60"},
	{0, 1, "GET /tour/notation/0", "", 200, "fine", "RateLimit-Policy: \"10 per 1 second\";q=10;w=1"},
	{0, 1, "GET /tour/notation/3", "", 200, "fine", "RateLimit-Policy: \"50 per 1 day\";q=50;w=86400, \"250 per 7 day\";q=250;w=604800"},
	{0, 5, "GET /tour/notation/2", "", 200, "fine", "RateLimit-Policy: \"5 per 1 second\";q=5;w=1, \"60 per 1 minute\";q=60;w=60, \"2500 per 1 hour\";q=2500;w=3600"},
	{0, 1, "GET /tour/notation/2", "", 429, "", ""},

	{0, 5, "GET /continents", john, 200, "[\n  \"Africa\",", ""},
	{0, 1, "GET /continents", john, 429, "You're not allowed to access this resource. Wait 60 seconds before trying again.\r\n", "Retry-After: 60"},
	{0, 1, "GET /continents", "", 401, "", "WWW-Authenticate: Basic realm=\"continents\""},

	{10.1, 1, "GET /tutorial/resource/test", "", 200, `{"message":"This was a GET"}`, ""},
	{10.1, 1, "GET /continents", john, 429, "", "Retry-After: 50"},
	{10.1, 5, "GET /continents", jane, 200, "", ""},
	{10.1, 1, "GET /continents", jane, 429, "", "Retry-After: 60"},

	{20, 3, "GET /snippet/rate-limited", "", 200, "", "X-RateLimit-Limit: 4\nRateLimit:\nRetry-After:"},
	{20, 1, "GET /snippet/rate-limited", "", 200, "0 of 4 left", "X-RateLimit-Remaining: 0"},
	{20, 1, "GET /snippet/rate-limited", "", 429, "You hit the rate limit", "Retry-After: 40"},
	{20, 4, "GET /snippet/silent", "", 200, "fine", noLimit},
	{20, 1, "GET /snippet/silent", "", 429, "You hit the rate limit", "X-RateLimit-Limit:"},
	{20, 9, "GET /snippet/shadow", "", 200, "fine", noLimit},
	{20, 4, "GET /snippet/user", "X-User: ann", 200, "fine", ""},
	{20, 1, "GET /snippet/user", "X-User: ann", 429, "", ""},
	{20, 1, "GET /snippet/user", "", 400, "The request can't be counted: no key: header X-User missing", ""},
	{20, 4, "GET /snippet/user", "X-User: bob", 200, "fine", ""},

	{60.1, 1, "GET /snippet/rate-limited", "", 200, "3 of 4 left", ""}, // the next minute of the clock
	{60.1, 10, "GET /tour/", "", 200, "", ""},
	{60.1, 1, "GET /tour/", "", 429, "", ""},
	{60.1, 5, "GET /continents", john, 200, "", ""},
	{60.1, 1, "GET /continents", jane, 429, "", "Retry-After: 10"},
}

// Three replicas take turns with the requests of four tutorials. The answers are those of the
// tutorials.
func TestTutorials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(simnet.Drain)
		network := simnet.New(simnet.Options{})
		var services []http.Handler
		for i := range 3 {
			node, err := cluster.Start(t.Context(), cluster.Config{
				Cluster: "tutorials", Bind: "0.0.0.0:7946", Seeds: []string{"10.0.0.0"}, Insecure: true,
				Network: network.Host(fmt.Sprint("10.0.0.", i)),
			})
			setup.Must(t, err)
			defer node.Close()
			setup.Must(t, node.WaitReady(t.Context()))
			services = append(services, tutorials.New(node, httpmw.ClientIP(), atlas.Embedded, slog.New(slog.DiscardHandler)))
		}
		began, requests := time.Now().Truncate(time.Minute).Add(time.Minute), 0
		for _, x := range exchanges {
			time.Sleep(time.Until(began.Add(time.Duration(x.second * float64(time.Second)))))
			for i := range x.count {
				w := httptest.NewRecorder()
				services[requests%3].ServeHTTP(w, x.newRequest())
				requests++
				if fault := x.fault(w); fault != "" {
					t.Errorf("second %v, %s %s, request %d: %s", x.second, x.request, x.header, i+1, fault)
				}
			}
		}
	})
}

func (x *exchange) newRequest() *http.Request {
	method, path, _ := strings.Cut(x.request, " ")
	r := httptest.NewRequest(method, path, nil)
	if name, value, ok := strings.Cut(x.header, ": "); ok {
		r.Header.Set(name, value)
	}
	return r
}

// fault says what is wrong with an answer, or returns "".
func (x *exchange) fault(w *httptest.ResponseRecorder) string {
	if w.Code != x.status || !strings.HasPrefix(w.Body.String(), x.body) {
		return fmt.Sprintf("%d %q, want %d %q", w.Code, w.Body, x.status, x.body)
	}
	for line := range strings.Lines(x.answer) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		if got := w.Header().Get(name); got != strings.TrimSpace(value) {
			return fmt.Sprintf("%s is %q, want %q", name, got, value)
		}
	}
	return ""
}
