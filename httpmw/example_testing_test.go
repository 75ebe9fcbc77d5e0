package httpmw_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// newShop is the code that the following tests check. The page docs/testing.md shows the tests.
func newShop(limiter bucket.Limiter) http.Handler {
	limits := httpmw.New(limiter, httpmw.ClientIP())
	mux := http.NewServeMux()
	mux.Handle("GET /search", limits.Rule("search", "quota = 1000/day calendar").Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	return mux
}

func TestSearchWhenDenied(t *testing.T) {
	limiter := buckettest.New(t)
	limiter.Deny("search", time.Minute)
	w := httptest.NewRecorder()
	newShop(limiter).ServeHTTP(w, httptest.NewRequest("GET", "/search", nil))
	if w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") != "60" {
		t.Errorf("got %d, Retry-After: %s", w.Code, w.Header().Get("Retry-After"))
	}
}

func TestSearchesOfADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time passes only while the test sleeps
		node, err := cluster.Start(t.Context(), cluster.Config{}) // without sockets
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		shop := newShop(node)
		search := func() int {
			w := httptest.NewRecorder()
			shop.ServeHTTP(w, httptest.NewRequest("GET", "/search", nil))
			return w.Code
		}
		for range 1000 {
			search()
		}
		if code := search(); code != http.StatusTooManyRequests {
			t.Errorf("search 1001 got %d", code)
		}
		time.Sleep(24 * time.Hour)
		if code := search(); code != http.StatusOK {
			t.Errorf("a day later: %d", code)
		}
	})
}
