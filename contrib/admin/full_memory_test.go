package admin_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// The page neither shows nor changes a shared bucket as if it were a customer's own.
func TestKeyWithoutRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules[0] = bucket.MustRule("login", "2/minute; penalty 1/day fixed")
		for range 3 {
			s.take("penalized")
		}
		time.Sleep(5 * time.Minute) // its bucket refills, and only the penalty remains
		for i := range 40_000 {
			s.take(fmt.Sprint("invented ", i))
		}

		for _, tt := range [][2]string{{"/reset", "ann"}, {"/give", "ann"}, {"/give", "penalized"}} {
			w := s.ask("POST", tt[0], form("rule", "login", "key", tt[1], "tokens", "1"))
			if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "with others; raise MaxMemory") {
				t.Errorf("POST %s for %s = %d %s, want 404, and the remedy", tt[0], tt[1], w.Code, w.Body)
			}
		}

		for range 1000 {
			s.take("ann")
		}
		s.want(s.ask("POST", "/peek", form("rule", "login", "key", "ann")), `"Exists":false`)
		s.wantTopKeyWithoutUsage("ann")
		s.wantNot(s.browse("/peek", form("rule", "login", "key", "bob")), "No usage")
		s.want(s.lookUp("ann"), "The memory is full, so the customer shares a bucket with others under login.")

		s.want(s.ask("POST", "/reset", form("rule", "login", "key", "penalized")), "nothing has changed in the bucket that it shares")
		if d := s.take("penalized"); d.Reason == bucket.ByPenalty {
			t.Errorf("Take() after the reset = %+v, want no penalty", d)
		}
	})
}

// A customer's per-minute bucket has lost its room, but the quota is still the customer's own.
func TestOwnQuotaBesideASharedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules[0] = bucket.MustRule("api", "quota = 1000/month calendar")
		for range 1000 {
			s.take("ann")
		}
		s.flood()
		s.rules[0] = bucket.MustRule("api", "10/minute; quota = 1000/month calendar")
		s.flood() // the known keys take the rest of the memory

		ann := form("rule", "api", "key", "ann", "tokens", "300")
		s.want(s.ask("POST", "/peek", ann), `"Shared":true`)
		s.want(s.ask("POST", "/peek", ann), `"Exists":true`)
		s.want(s.ask("GET", "/top", nil), `"Used":1000`)
		s.want(s.ask("POST", "/give", ann), "used to 700.")
		s.want(s.ask("POST", "/reset", ann), "from 700 used to 0.")
	})
}

// A customer has a per-minute bucket, but the quota has found no room. The top keys must not show the
// shared quota as the customer's usage.
func TestSharedQuotaBesideAnOwnBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules[0] = bucket.MustRule("api", "5000/minute")
		s.take("ann")
		s.flood()
		s.rules[0] = bucket.MustRule("api", "5000/minute; quota = 100000/month calendar")
		s.flood() // the known keys take the rest of the memory
		for range 1000 {
			s.take("ann")
		}

		ann := form("rule", "api", "key", "ann")
		s.want(s.ask("POST", "/peek", ann), `"Shared":true`)
		s.want(s.ask("POST", "/peek", ann), `"Exists":true`)
		s.wantTopKeyWithoutUsage("ann")
	})
}

// flood sends a request for each of the same invented keys, which fill the memory.
func (s *server) flood() {
	for i := range 20_000 {
		s.take(fmt.Sprint("invented ", i))
	}
}

func (s *server) wantTopKeyWithoutUsage(key string) {
	s.Helper()
	_, top, isListed := strings.Cut(s.ask("GET", "/top", nil).Body.String(), `"Key":"`+key+`"`)
	if entry, _, _ := strings.Cut(top, "}"); !isListed || strings.Contains(entry, "Usage") {
		s.Errorf("GET /top has %q for %s, want an entry without usage", entry, key)
	}
}
