package migrating

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/shoal-dev/shoal/cluster"
)

// simulate runs a subtest in simulated time, with a standalone node.
func simulate(t *testing.T, name string, f func(*testing.T, *cluster.Node)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			node := start()
			defer node.Close()
			f(t, node)
		})
	})
}

// get sends a request. Each change edits it first.
func get(h http.Handler, target string, changes ...func(*http.Request)) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", target, nil)
	for _, change := range changes {
		change(r)
	}
	h.ServeHTTP(w, r)
	return w
}

func from(address string) func(*http.Request) {
	return func(r *http.Request) { r.RemoteAddr = address }
}

func forwardedFor(address string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("X-Forwarded-For", address) }
}

// expect compares values, separated by spaces, with a text.
func expect(t *testing.T, want string, values ...any) {
	t.Helper()
	if got := fmt.Sprintln(values...); got != want+"\n" {
		t.Errorf("want %s, got %s", want, got)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
