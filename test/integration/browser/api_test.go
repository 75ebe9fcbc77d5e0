//go:build programs

// Package browser tests the middleware with curl and Chromium, and the demo's dashboard with
// Chromium.
//
// In the tests of the middleware, an API denies the first request of a client. The client must wait
// as long as Retry-After says, and send the request again. The tests check that no client comes
// back too early, and don't limit the time after that.
package browser

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

const (
	limitName = `"1 per 2 second"`
	policy    = limitName + ";q=1;w=2"
)

// lookPath returns the path of the first installed program.
func lookPath(t *testing.T, names ...string) string {
	t.Helper()
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatal("not installed: " + strings.Join(names, ", "))
	return ""
}

// visit is a request that the API has received.
type visit struct {
	request  string // method and path
	status   int
	limit    string // RateLimit
	retry    string // Retry-After
	arrived  time.Time
	answered time.Time // before the first byte of the answer was sent
}

// api answers one request in two seconds, also for scripts from other origins.
type api struct {
	url    string
	rule   *bucket.Rule
	node   *cluster.Node
	rushed sync.Once

	mu   sync.Mutex
	seen []visit // in the order of the answers
}

func newAPI(t *testing.T, answers httpmw.Responses) *api {
	t.Helper()
	node, err := cluster.Start(t.Context(), cluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	a := &api{rule: bucket.MustRule("api", "1 per 2 seconds"), node: node}
	limits := httpmw.New(node, httpmw.Const("all"), answers).With(a.rule)
	routes := http.NewServeMux()
	routes.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("served")) })
	server := httptest.NewServer(a.record(cors(a.rush(limits.Wrap(routes)))))
	a.url = server.URL
	t.Cleanup(func() {
		server.Close()
		if err := node.Close(); err != nil {
			t.Log(err)
		}
	})
	return a
}

// cors allows requests from scripts of every origin. Browsers must send a preflight before each
// request, and cors answers before a limit sees the preflight. The limit says which headers a
// script can read.
func cors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Access-Control-Allow-Origin", "*")
		if r.Method == http.MethodOptions {
			h.Set("Access-Control-Allow-Headers", "X-Example")
			h.Set("Access-Control-Max-Age", "0")
			w.WriteHeader(http.StatusNoContent)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// rush charges all tokens immediately before the first GET of /rush. So this request is denied,
// even if the client is slow.
func (a *api) rush(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == "/rush" {
			a.rushed.Do(func() {
				for {
					if d, err := a.node.Take(r.Context(), a.rule, "all", 1); err != nil || !d.Allowed {
						return
					}
				}
			})
		}
		next.ServeHTTP(w, r)
	})
}

func (a *api) record(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(&recorder{w, a, visit{request: r.Method + " " + r.URL.Path, arrived: time.Now()}}, r)
	})
}

// recorder records a visit when the response begins.
type recorder struct {
	http.ResponseWriter
	a *api
	v visit
}

func (w *recorder) WriteHeader(status int) {
	h := w.Header()
	w.v.status, w.v.limit, w.v.retry, w.v.answered = status, h.Get("RateLimit"), h.Get("Retry-After"), time.Now()
	w.a.mu.Lock()
	w.a.seen = append(w.a.seen, w.v)
	w.a.mu.Unlock()
	w.ResponseWriter.WriteHeader(status)
}

func (w *recorder) Write(b []byte) (int, error) {
	if w.v.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}

func (a *api) visits() []visit {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.seen)
}

// due returns the earliest time for the next request according to Retry-After.
func (v visit) due(t *testing.T) time.Time {
	t.Helper()
	if s, err := strconv.Atoi(v.retry); err == nil && s > 0 {
		return v.answered.Add(time.Duration(s) * time.Second)
	}
	date, err := http.ParseTime(v.retry)
	if err != nil {
		t.Errorf("%s: Retry-After is %q", v.request, v.retry)
	}
	return date
}
