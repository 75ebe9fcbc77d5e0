package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
)

// getAll requests all URLs at the same time, and returns the number of answers with each status,
// and the time of the last of them.
func getAll(c client, urls []string) (count map[int]int, last map[int]time.Duration) {
	count, last = map[int]int{}, map[int]time.Duration{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	began := time.Now()
	for _, u := range urls {
		wg.Go(func() {
			req, _ := http.NewRequest("GET", u, nil)
			a, err := c.send(req)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				c.t.Error(err)
			}
			count[a.status]++
			last[a.status] = time.Since(began)
		})
	}
	wg.Wait()
	return count, last
}

// Two of ten simultaneous requests run, whichever replicas receive them. The others are denied
// without a wait.
func testSlow(t *testing.T, d *demo) {
	c := newClient(t, "")
	for _, path := range []string{"/slow?ms=2000&user=alice", "/try?limit=2+concurrent&ms=2000&key=alice"} {
		url := d.balancer.url() + path
		count, last := getAll(c, slices.Repeat([]string{url}, 10))
		if count[200] != 2 || count[429] != 8 || last[429] >= last[200] {
			t.Errorf("GET %s: status counts = %v, last answers after %v; want map[200:2 429:8], with the denials first", path, count, last)
		}
		wantStatus(t, c.get(strings.Replace(url, "2000", "0", 1)), 200) // all have ended
	}
	// Each user has own slots.
	count, _ := getAll(c, []string{
		d.balancer.url() + "/slow?ms=100&user=bob", d.balancer.url() + "/slow?ms=100&user=bob",
		d.balancer.url() + "/slow?ms=100&user=carol", d.balancer.url() + "/slow?ms=100&user=carol",
		d.balancer.url() + "/slow?ms=100", d.balancer.url() + "/slow?ms=100",
	})
	if count[200] != 6 {
		t.Errorf("three users with two requests each: %v", count)
	}
}

// When a client closes its connection, the slot is free.
func TestSlowCanceled(t *testing.T) {
	t.Parallel()
	_, h := newStandalone(t)
	server := httptest.NewServer(h)
	defer server.Close()
	c := newClient(t, "")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for { // the request with ms=0 below may have the slot for a moment
				req, _ := http.NewRequestWithContext(ctx, "GET", server.URL+"/slow?ms=10000", nil)
				a, err := c.send(req)
				if err != nil {
					return
				}
				if a.status != 429 {
					t.Errorf("status %d before the cancellation", a.status)
					return
				}
			}
		})
	}
	eventually(t, "both run", func() bool { return c.get(server.URL+"/slow?ms=0").status == 429 })
	cancel()
	wg.Wait()
	eventually(t, "both have ended", func() bool { return c.get(server.URL+"/slow?ms=0").status == 200 })
}

func TestSlowParameters(t *testing.T) {
	t.Parallel()
	_, h := newStandalone(t)
	for _, query := range []string{"ms=x", "ms=-1", "ms=1.5", "ms=10001", "ms=18446744073709551616", "ms=0x10", "ms=1_0", "ms=+1", "ms=%zz", "ms=1;user=a"} {
		a := ask(h, "GET", "/slow?"+query)
		if a.status != 400 || !strings.Contains(a.body, "ms: ") && !strings.Contains(a.body, "the query can't be read") {
			t.Errorf("GET /slow?%s = %d %s, want 400 that blames ms or the query", query, a.status, a.body)
		}
	}
	a := ask(h, "GET", "/slow?ms=0")
	if a.status != 200 || a.header.Get("RateLimit-Policy") != `"2 concurrent";q=2;qu="concurrent-requests"` || a.header.Get("RateLimit") != `"2 concurrent";r=1` {
		t.Errorf("GET /slow?ms=0 = %d %v, want 200 with RateLimit headers for 1 of 2 slots left", a.status, a.header)
	}
}

func TestParseDuration(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"": defaultSlowDuration, "0": 0, "10000": maxSlowDuration} {
		if got, err := parseDuration(url.Values{"ms": {text}}); got != want || err != nil {
			t.Errorf("parseDuration(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if !sleep(t.Context(), time.Second) || time.Since(began) != time.Second {
			t.Errorf("sleep(1s) returned after %v, want true after 1s", time.Since(began))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if began = time.Now(); sleep(ctx, time.Second) || time.Since(began) != time.Millisecond {
			t.Errorf("slept for %v after the end of the context", time.Since(began))
		}
	})
}

// The keys of users and addresses differ, even if a user is named like an address.
func TestUser(t *testing.T) {
	t.Parallel()
	key := userKey(httpmw.ClientIP())
	keys := map[string]string{}
	for _, query := range []string{"", "?user=alice", "?user=192.0.2.1", "?user=user+alice"} {
		k, err := key(httptest.NewRequest("GET", "/slow"+query, nil)) // from 192.0.2.1
		if err != nil || keys[k] != "" {
			t.Errorf("%q: %v, the same key as %q", query, err, keys[k])
		}
		keys[k] = fmt.Sprintf("%q", query)
	}
}
