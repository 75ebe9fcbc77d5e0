package middleware

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Within a service, one name has one text.
func TestRegister(t *testing.T) {
	s := newService(t)
	for _, x := range []struct {
		text    string
		isValid bool
	}{{"5/hour", true}, {"5 per hour", true}, {"6/hour", false}, {"5/hour fixed", false}, {"5/hour; policy deny", false}, {"5/hour; penalty 1/day", false}} {
		if err := s.Register(bucket.MustRule("api", x.text), everybody.Source); (err == nil) != x.isValid {
			t.Errorf("Register(%s) = %v, want success: %t", x.text, err, x.isValid)
		}
	}
	if err := s.Register(nil, byUser.Source); err != nil || len(catalog.List(s.node)) != 2 {
		t.Errorf("Register(nil) = %v with the catalog %v, want nil and 2 entries", err, catalog.List(s.node))
	}
}

// wrapped is a limiter around another, like that of contrib/otel.
type wrapped struct{ bucket.Limiter }

// Between the services of a node, different things never share a bucket silently, and one thing
// never gets several silently.
func TestWarningsAboutSharedBuckets(t *testing.T) {
	for name, x := range map[string]struct {
		first, second keyfunc.Key[call]
		text          string // of the second rule
		warning       string
	}{
		"the same":               {byUser, byUser, "100 per hour", ""},
		"another limit":          {byUser, byUser, "5/hour", differentLimitsWarning},
		"another failure policy": {byUser, byUser, "100/hour; policy deny", differentLimitsWarning},
		"another key":            {byUser, byAddress, "100/hour", differentKeysWarning},
		"hashed and plain":       {byUser, keyfunc.Hashed(byUser), "100/hour", differentKeysWarning},
		"two orders":             {firstOf(byUser, byAddress), firstOf(byAddress, byUser), "100/hour", differentKeysWarning},
	} {
		simulate(t, name, func(s *service) {
			first := s.Register(bucket.MustRule("api", "100/hour"), x.first.Source)
			s.use(wrapped{s.node})
			if err := errors.Join(first, s.Register(bucket.MustRule("api", x.text), x.second.Source)); err != nil {
				s.t.Error(err)
			}
			s.wantLog(x.warning)
		})
	}
}

func TestReportsAreBounded(t *testing.T) {
	s := newService(t)
	for i := range 2 * maxWarnings {
		s.WarnOnce(t.Context(), "a mistake", fmt.Sprint("tenant ", i))
	}
	if n := strings.Count(s.log.String(), "test: a mistake"); n != maxWarnings {
		t.Errorf("WarnOnce logged %d warnings, want %d", n, maxWarnings)
	}
}

func TestReportsAreShort(t *testing.T) {
	s := newService(t)
	s.WarnOnce(t.Context(), "a mistake", "api", "error", errors.New(strings.Repeat("x", 1<<20)))
	if n := len(s.log.String()); n > 2*bounded.MaxText {
		t.Errorf("logged %d bytes, want at most %d", n, 2*bounded.MaxText)
	}
}

func TestRegisteredRulesAreBounded(t *testing.T) {
	s := newService(t)
	for i := range 2 * maxRules {
		setup.Must(t, s.Register(bucket.MustRule(fmt.Sprint("tenant ", i), "5/hour"), everybody.Source))
	}
	if len(s.rules) != maxRules {
		t.Errorf("the service keeps %d rules, want %d", len(s.rules), maxRules)
	}
}
