//go:build programs

package sidecar

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// longestDecision is the time that a replica without enough CPU may take.
const longestDecision = 10 * time.Second

// Each caller of the docs waits for an overloaded sidecar, and gives up on a frozen or dead one.
func TestSidecarInTrouble(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(app.Close)
	a := startAPI(t, bucket.MustRule("api", "0/day"))
	addresses := []string{"127.0.0.1:7480", a.address, "127.0.0.1:3000", app.Listener.Addr().String()}
	urls := map[string]string{}
	for _, e := range examples {
		urls[e.name] = "http://" + e.start(t, a.env()) + "/"
	}
	for _, p := range proxies {
		urls[p.name] = p.start(t, false, addresses...)
	}
	for _, url := range urls {
		ask(t, "GET", url, "203.0.113.1")
	}

	check := func(state string, isRight func(status int) bool) {
		var callers sync.WaitGroup
		for caller, url := range urls {
			callers.Go(func() {
				began := time.Now()
				status := do(t, "GET", url, "")
				t.Logf("%s, %s: %d after %v", state, caller, status, time.Since(began).Round(time.Millisecond))
				if !isRight(status) {
					t.Errorf("%s: status %d while the sidecar is %s", caller, status, state)
				}
			})
		}
		callers.Wait()
	}
	isError := func(status int) bool { return status >= 500 }

	a.trouble.Store(func() { time.Sleep(longestDecision) })
	check("overloaded", func(status int) bool { return status == http.StatusTooManyRequests })

	a.trouble.Store(func() { panic(http.ErrAbortHandler) })
	check("shedding connections", isError)

	thaw := make(chan struct{})
	a.trouble.Store(func() { <-thaw })
	traefik := urls["Traefik"]
	delete(urls, "Traefik") // its 30 s are no part of the snippet
	check("frozen", isError)
	urls["Traefik"] = traefik
	close(thaw)

	a.server.Close()
	check("dead", isError)
}
