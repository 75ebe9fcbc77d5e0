package cluster_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// penaltySite is a service on three replicas with little memory. All its routes share a penalty.
type penaltySite struct {
	*sim.Cluster
	penalty, api *bucket.Rule
	handlers     []http.Handler // one for each replica
}

func startPenaltySite(s *sim.Cluster) *penaltySite {
	site := &penaltySite{Cluster: s, penalty: bucket.MustRule("abuse", "20/hour fixed"), api: bucket.MustRule("api", "1/hour fixed")}
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	oneTeam := httpmw.KeyFunc(func(*http.Request) (string, error) { return "team", nil })
	for _, r := range s.Start(3, withMemory(smallMemory)) {
		limits := httpmw.New(r.Node, httpmw.Header("X-User")).SharedPenalty(site.penalty.Name(), site.penalty.Text())
		mux := http.NewServeMux()
		mux.Handle("/home", limits.Wrap(page))
		mux.Handle("/api", limits.With(site.api).Wrap(page))
		mux.Handle("/scarce", limits.Rule("scarce", "1/minute", oneTeam).Wrap(page))
		site.handlers = append(site.handlers, mux)
	}
	s.Settle()
	return site
}

// get sends the i-th request of a series, which chooses the replica.
func (s *penaltySite) get(i int, path, user string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	r, _ := http.NewRequest("GET", path, nil)
	r.Header.Set("X-User", user)
	s.handlers[i%len(s.handlers)].ServeHTTP(w, r)
	return w
}

// want sends n requests for each user, which must all get the status.
func (s *penaltySite) want(status, n int, path string, users ...string) {
	s.Helper()
	for i := range n * len(users) {
		if got := s.get(i, path, users[i/n]).Code; got != status {
			s.Fatalf("GET %s for %s = %d, want %d", path, users[i/n], got, status)
		}
	}
}

// flood requests a path with invented keys until the rule has no room. It returns 100 new keys whose
// shared buckets are used up.
func (s *penaltySite) flood(path string, rule *bucket.Rule) (customers []string) {
	r, source := s.Replicas[0], &keySource{partitions: 128}
	customers = source.next(r, rule, 100)
	canPass := func(key string) bool { return r.Left(rule, key) > 0 }
	for range 50 {
		forEachKey(source.next(r, rule, 2000), func(i int, key string) { s.get(i, path, key) })
		time.Sleep(time.Second) // until the standbys have stored their copies, or dropped them
		if !slices.ContainsFunc(customers, canPass) {
			return customers
		}
	}
	s.Fatal("some new keys have tokens after the flood, want their shared buckets to be used up")
	return nil
}

// The denials of a flood use up the penalty's shared buckets. That penalizes nobody, but an abuser
// with a bucket of its own is still penalized.
func TestFloodedSharedPenalty(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(c *sim.Cluster) {
		s := startPenaltySite(c)
		s.want(200, 1, "/scarce", "abuser")
		s.want(429, 1, "/scarce", "abuser")
		customers := s.flood("/scarce", s.penalty)

		s.want(200, 3, "/home", customers...)
		s.want(200, 1, "/api", customers...)
		retryAfter := s.get(0, "/scarce", customers[0]).Header().Get("Retry-After")
		if wait, err := time.ParseDuration(retryAfter + "s"); err != nil || wait > time.Minute {
			s.Errorf("Retry-After of a customer's first denial = %q, want at most the minute of the limit", retryAfter)
		}
		for _, d := range s.Replicas[0].Metrics().Decisions {
			if d.Rule == s.penalty.Name() && d.Outcome == cluster.Denied && d.Count > 0 {
				s.Errorf("the metrics have %+v, want no denials by the penalty", d)
			}
		}

		s.want(429, 18, "/scarce", "abuser")
		s.want(200, 1, "/home", "abuser")
		s.want(429, 1, "/scarce", "abuser")
		s.want(429, 3, "/home", "abuser")
	})
}

// A flood uses up the shared buckets of a limit. Only the denials by a key's own bucket count toward
// the penalty.
func TestSharedBucketEarnsNoSharedPenalty(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(c *sim.Cluster) {
		s := startPenaltySite(c)
		s.want(200, 1, "/api", "abuser")
		customers := s.flood("/api", s.api)
		s.want(429, 30, "/api", customers...)
		s.want(200, 3, "/home", customers...)
		s.want(429, 20, "/api", "abuser")
		s.want(429, 3, "/home", "abuser")
	})
}
