package migrating

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/httprate"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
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
		expect(t, "3 0", passing(ours(node, "3/minute sliding aligned", all)), passing(ours(node, "3/minute sliding aligned", all)))
	})
	simulate(t, "estimate", func(t *testing.T, node *cluster.Node) {
		old, shoal := theirs(10, all), ours(node, "10/minute sliding aligned", all)
		expect(t, "10 10", passing(old), passing(shoal))
		time.Sleep(90 * time.Second) // 5 of the first window still count
		expect(t, "5 5", passing(old), passing(shoal))
		time.Sleep(time.Second) // 4.83 count
		expect(t, "0 1", passing(old), passing(shoal))
	})
	simulate(t, "windows and headers", func(t *testing.T, node *cluster.Node) {
		old, shoal := theirs(10, all), ours(node, "10/minute sliding aligned", all)
		time.Sleep(10 * time.Second)
		expect(t, "10 10", passing(old), passing(shoal))
		time.Sleep(30 * time.Second)
		a, b := get(old, "/").Header(), get(shoal, "/").Header()
		expect(t, "60 946684860", a.Get("Retry-After"), a.Get("X-RateLimit-Reset"))
		expect(t, "21 946684861", b.Get("Retry-After"), b.Get("X-RateLimit-Reset"))
	})
	simulate(t, "keys", func(t *testing.T, node *cluster.Node) {
		failing := func(*http.Request) (string, error) { return "", errors.New("no user") }
		expect(t, "428 400", get(theirs(1, failing), "/").Code, get(ours(node, "1/minute sliding aligned", failing), "/").Code)
		expect(t, "1 400", passing(theirs(1, httprate.Key(""))), get(ours(node, "1/minute sliding aligned", httprate.Key("")), "/").Code)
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

// Clients send a batch each minute, each at another second. Under the guide's rule they lose about as
// many requests as under httprate, and under a token bucket none.
func TestHttprateBatches(t *testing.T) {
	guide := must(os.ReadFile(filepath.Join(program.Root(t), "docs/migrating/httprate.md")))
	printed := regexp.MustCompile(`Rule\("\w+", "\d+/minute(.*?)"`).FindAllSubmatch(guide, -1)
	algorithm := string(printed[0][1])
	if other := string(printed[1][1]); other != algorithm {
		t.Fatalf("the guide prints both %q and %q", algorithm, other)
	}
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	byClient := func(r *http.Request) (string, error) { return r.URL.Path, nil }
	for _, tt := range []struct{ limit, batch int }{{100, 60}, {20, 14}, {10, 10}} {
		simulate(t, fmt.Sprint(tt.batch, " of ", tt.limit), func(t *testing.T, node *cluster.Node) {
			const minutes = 10
			limits := httpmw.New(node, httpmw.KeyFunc(byClient))
			handlers := map[string]http.Handler{
				"httprate": httprate.LimitBy(tt.limit, time.Minute, byClient)(page),
				"printed":  limits.Rule("printed", fmt.Sprint(tt.limit, "/minute", algorithm)).Wrap(page),
				"bucket":   limits.Rule("bucket", fmt.Sprint(tt.limit, "/minute")).Wrap(page),
			}
			denied, deniedAtStart := map[string]int{}, map[string]int{}
			for second := range minutes * 60 {
				for name, h := range handlers {
					for range tt.batch {
						if get(h, fmt.Sprint("/", second%60)).Code == http.StatusOK {
							continue
						}
						denied[name]++
						if second%60 == 0 {
							deniedAtStart[name]++
						}
					}
				}
				time.Sleep(time.Second)
			}
			t.Logf("of %d requests, these are denied: %v", minutes*60*tt.batch, denied)
			if denied["printed"] > denied["httprate"] || denied["bucket"] > 0 {
				t.Error("want no more than under httprate, and none under the bucket")
			}
			if share := float64(minutes*tt.batch-deniedAtStart["printed"]) / float64(minutes*tt.limit); share < 0.45 || share > 0.6 {
				t.Errorf("a batch at the start of each window gets %.0f %% of the limit, want about half", 100*share)
			}
		})
	}
}
