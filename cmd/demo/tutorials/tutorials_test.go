package tutorials_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/cmd/demo/atlas"
	"github.com/shoal-dev/shoal/cmd/demo/tutorials"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func ExampleTutorial() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{}) // a standalone replica
	if err != nil {
		panic(err)
	}
	defer node.Close()
	tutorial := tutorials.Tutorial(node, httpmw.ClientIP())
	for _, method := range []string{"POST", "GET"} {
		w := httptest.NewRecorder()
		tutorial.ServeHTTP(w, httptest.NewRequest(method, "/tutorial/resource/test", nil))
		fmt.Print(w.Code, " ", w.Body)
	}
	// Output:
	// 200 {"message":"This was a POST"}
	// 429 <!doctype html>
	// <html lang=en>
	// <title>429 Too Many Requests</title>
	// <h1>Too Many Requests</h1>
	// <p>1 per 10 second</p>
}

// newServices returns a function that sends a request to all services on a standalone replica.
// The file transcripts_test.go compares each service with its tutorial, on three replicas.
func newServices(t *testing.T, list tutorials.List) func(target, user string) *httptest.ResponseRecorder {
	t.Helper()
	node := setup.Node(t, cluster.Config{})
	h := tutorials.New(node, httpmw.ClientIP(), list, slog.New(slog.DiscardHandler))
	return func(target, user string) *httptest.ResponseRecorder {
		r := httptest.NewRequest("GET", target, nil)
		if user != "" {
			r.SetBasicAuth(user, tutorials.Password)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
}

// Each service has its own path and its own limits.
func TestServices(t *testing.T) {
	get := newServices(t, atlas.Embedded)
	for target, want := range map[string]string{
		"/tutorial/test":           "Hello, World!",
		"/tutorial/resource/test":  `{"message":"This was a GET"}` + "\n",
		"/tour/":                   "Welcome to my Flask API",
		"/tour/ping/":              "pong",
		"/tour/several":            "fine",
		"/tour/three":              "fine",
		"/tour/notation/3":         "fine",
		"/snippet/rate-limited":    "3 of 4 left",
		"/snippet/silent":          "fine",
		"/continents?1":            "[\n  \"Africa\",",
		"/continents/elsewhere?b=": "[\n  \"Africa\",",
	} {
		if w := get(target, "ann"); w.Code != 200 || !strings.HasPrefix(w.Body.String(), want) {
			t.Errorf("%s: %d %q, want %q", target, w.Code, w.Body, want)
		}
	}
	for _, target := range []string{"/tutorial/nowhere", "/tour/nowhere", "/tourist", "/"} {
		if w := get(target, ""); w.Code != 404 {
			t.Errorf("%s: %d, want 404", target, w.Code)
		}
	}
}

// A redirect, as for a missing slash, must stay inside its service.
func TestRedirectsLeadToTheRoute(t *testing.T) {
	get := newServices(t, atlas.Embedded)
	for target, want := range map[string]string{
		"/tour":           "/tour/",
		"/tour/ping":      "/tour/ping/",
		"/tour/ping?a=1":  "/tour/ping/?a=1",
		"/tour//ping":     "/tour/ping/",
		"/snippet//user":  "/snippet/user",
		"/tutorial//test": "/tutorial/test",
	} {
		location := target
		for range 2 { // one redirect cleans the path, and the next adds the slash
			location = cmp.Or(get(location, "").Header().Get("Location"), location)
		}
		if location != want {
			t.Errorf("GET %s leads to %s, want %s", target, location, want)
		}
	}
}

func TestSimultaneousRequests(t *testing.T) {
	get := newServices(t, atlas.Embedded)
	var mu sync.Mutex
	codes := map[int]int{}
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			w := get("/continents", "ann")
			mu.Lock()
			defer mu.Unlock()
			codes[w.Code]++
		})
	}
	all.Wait()
	if codes[200] != 5 || codes[429] != 45 {
		t.Errorf("status counts = %v, want map[200:5 429:45]", codes)
	}
}

// The client doesn't see the error of the database.
func TestDatabaseError(t *testing.T) {
	get := newServices(t, func(context.Context) ([]string, error) { return nil, errors.New("10.1.2.3 rejects root") })
	w := get("/continents", "ann")
	if w.Code != http.StatusServiceUnavailable || w.Body.String() != "The continents can't be read at the moment.\n" {
		t.Errorf("GET /continents = %d %q, want 503 with the generic message", w.Code, w.Body)
	}
}
