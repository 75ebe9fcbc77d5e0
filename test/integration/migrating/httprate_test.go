package migrating

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/httprate"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

type failingCounter struct{ httprate.LimitCounter }

func (failingCounter) Config(int, time.Duration) {}

func (failingCounter) Get(string, time.Time, time.Time) (int, int, error) {
	return 0, 0, errors.New("no connection")
}

func TestHttprateDifferences(t *testing.T) {
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	theirs := func(count int, key httprate.KeyFunc, opts ...httprate.Option) http.Handler {
		return httprate.LimitBy(count, time.Minute, key, opts...)(page)
	}
	ours := func(node *cluster.Node, text string, key httpmw.KeyFunc) http.Handler {
		return httpmw.New(node, key, httpmw.Responses{X: httpmw.XRateLimit()}).Rule("api", text).Wrap(page)
	}
	all := httprate.Key("*")
	// passing returns how many of 20 requests pass now.
	passing := func(h http.Handler) (n int) {
		for range 20 {
			if get(h, "/").Code == http.StatusOK {
				n++
			}
		}
		return n
	}

	simulate(t, "names", func(t *testing.T, node *cluster.Node) {
		expect(t, "3 3", passing(theirs(3, all)), passing(theirs(3, all)))
		expect(t, "3 0", passing(ours(node, "3/minute sliding", all)), passing(ours(node, "3/minute sliding", all)))
	})
	simulate(t, "estimate", func(t *testing.T, node *cluster.Node) {
		old, shoal := theirs(10, all), ours(node, "10/minute sliding", all)
		expect(t, "10 10", passing(old), passing(shoal))
		time.Sleep(90 * time.Second) // 5 of the first window still count
		expect(t, "5 5", passing(old), passing(shoal))
		time.Sleep(time.Second) // 4.83 count
		expect(t, "0 1", passing(old), passing(shoal))
	})
	simulate(t, "windows and headers", func(t *testing.T, node *cluster.Node) {
		old, shoal := theirs(10, all), ours(node, "10/minute sliding", all)
		time.Sleep(10 * time.Second)
		expect(t, "10 10", passing(old), passing(shoal))
		time.Sleep(30 * time.Second)
		a, b := get(old, "/").Header(), get(shoal, "/").Header()
		expect(t, "60 946684860", a.Get("Retry-After"), a.Get("X-RateLimit-Reset"))
		expect(t, "31 946684925", b.Get("Retry-After"), b.Get("X-RateLimit-Reset"))
	})
	simulate(t, "keys", func(t *testing.T, node *cluster.Node) {
		failing := func(*http.Request) (string, error) { return "", errors.New("no user") }
		expect(t, "428 400", get(theirs(1, failing), "/").Code, get(ours(node, "1/minute sliding", failing), "/").Code)
		expect(t, "1 400", passing(theirs(1, httprate.Key(""))), get(ours(node, "1/minute sliding", httprate.Key("")), "/").Code)
		byPath := theirs(1, httprate.KeyByEndpoint)
		expect(t, "200 200", get(byPath, "/items/1").Code, get(byPath, "/items/2").Code)
	})
	simulate(t, "PerRoute in Use", func(t *testing.T, node *cluster.Node) {
		router := chi.NewRouter()
		router.Use(httpmw.New(node, httpmw.KeyFunc(all)).Rule("api", "1/minute", httpmw.PerRoute()).Wrap)
		router.Get("/", page)
		expect(t, "400", get(router, "/").Code)
	})
	expect(t, "428", get(theirs(1, all, httprate.WithLimitCounter(failingCounter{})), "/").Code)
}
