package cluster_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// logins is a login route on each replica of a cluster. Checking a password takes loginDuration.
type logins struct {
	handlers []http.Handler
	guesses  atomic.Int64
}

const loginDuration = 300 * time.Millisecond

func newLogins(replicas []*sim.Replica, limit func(*httpmw.Limits) *httpmw.Limits) *logins {
	l := new(logins)
	for _, r := range replicas {
		l.handlers = append(l.handlers, limit(httpmw.New(r.Node, httpmw.Header("X-Client"))).Wrap(l))
	}
	return l
}

func (l *logins) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(loginDuration)
	if r.URL.Path != "/right" {
		l.guesses.Add(1)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	w.WriteHeader(http.StatusOK)
}

// try logs in at the n-th replica, and returns the status and the time until the response.
func (l *logins) try(n int, client, password string) (int, time.Duration) {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/"+password, nil)
	r.Header.Set("X-Client", client)
	start := time.Now()
	l.handlers[n%len(l.handlers)].ServeHTTP(w, r)
	return w.Code, time.Since(start)
}

// Good logins queue behind each other, on whichever replicas they run. Guesses still end at the
// limit, and are then denied without a wait.
func TestParallelLogins(t *testing.T) {
	sim.Long(t)
	failed := httpmw.OnlyStatus(http.StatusUnauthorized)
	one := func(text string) func(*httpmw.Limits) *httpmw.Limits {
		return func(l *httpmw.Limits) *httpmw.Limits { return l.Rule("login "+text, text, failed) }
	}
	limits := map[string]func(*httpmw.Limits) *httpmw.Limits{
		"token bucket": one("5/minute"), "fixed": one("5/day fixed"), "sliding": one("5/day sliding"), "log": one("5/day log"),
		"two limits": func(l *httpmw.Limits) *httpmw.Limits {
			return l.Rule("user", "5/hour", failed).Rule("address", "7/hour", failed).Rule("all", "1000/second")
		},
	}
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		for name, limit := range limits {
			l := newLogins(s.Replicas, limit)
			var all sync.WaitGroup
			for i := range 72 {
				client := fmt.Sprint(name, i/12)
				all.Go(func() {
					replica := i
					if i/12%2 == 1 { // the first five hold all tokens on one replica, and the others come to the next
						replica = min(i%12/5, 1)
						time.Sleep(time.Duration(replica) * 20 * time.Millisecond)
					}
					if status, took := l.try(replica, client, "right"); status != 200 || took > 4*loginDuration {
						s.Errorf("%s: a good login got %d after %v", name, status, took)
					}
				})
			}
			all.Wait()
			for i := range 50 {
				all.Go(func() { l.try(i, name, "wrong") })
			}
			all.Wait()
			if n := l.guesses.Load(); n != 5 {
				s.Errorf("%s: %d guesses reached the handler, want 5", name, n)
			}
			for i := range 3 {
				if status, took := l.try(i, name, "right"); status != 429 || took > 10*time.Millisecond {
					s.Errorf("%s: after the guesses: %d after %v", name, status, took)
				}
			}
		}
	})
}
