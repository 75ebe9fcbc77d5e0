package middleware

import (
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestDenial(t *testing.T) {
	minute, hour := bucket.Limit{Name: "minute", Count: 1, Per: time.Minute}, bucket.Limit{Name: "hour", Count: 1, Per: time.Hour}
	var (
		allowed  = bucket.Decision{Allowed: true, Limit: minute}
		short    = bucket.Decision{Limit: minute, RetryAfter: time.Minute}
		long     = bucket.Decision{Limit: hour, RetryAfter: time.Hour}
		never    = bucket.Decision{Limit: minute, RetryAfter: bucket.Never}
		nothing  = bucket.Decision{Limit: bucket.Limit{Name: "none", Per: time.Hour}, RetryAfter: bucket.Never}
		banned   = bucket.Decision{Limit: hour, RetryAfter: time.Hour, Reason: bucket.ByPenalty}
		byPolicy = bucket.Decision{Limit: minute, RetryAfter: time.Second, Degraded: true, Reason: bucket.ByPolicy}
	)
	for name, x := range map[string]struct {
		first, second bucket.Decision
		policy        string // of the second rule; the first has deny
		want          Denial
	}{
		"one limit":            {allowed, short, "deny", Denial{Index: 1, Violated: []string{"minute"}}},
		"the longer wait":      {short, long, "deny", Denial{Index: 1, Violated: []string{"minute", "hour"}}},
		"a cost too high":      {never, long, "deny", Denial{Violated: []string{"minute", "hour"}, ExceedsCapacity: true}},
		"a limit of 0":         {nothing, allowed, "deny", Denial{Violated: []string{"none"}}},
		"a penalty":            {banned, allowed, "deny", Denial{Violated: []string{"hour"}, Penalized: true}},
		"both fail closed":     {byPolicy, byPolicy, "deny", Denial{Violated: []string{"minute", "minute"}, FailedClosed: true}},
		"one by a local share": {byPolicy, byPolicy, "local share", Denial{Violated: []string{"minute", "minute"}}},
	} {
		simulate(t, name, func(s *service) {
			s.use(answering{Limiter: s.node, decisions: []bucket.Decision{x.first, x.second}})
			_, got, err := s.admit(call{}, newLimit("first", "1/minute; policy deny"), newLimit("second", "1/hour; policy "+x.policy))
			if err != nil || !reflect.DeepEqual(got, &x.want) {
				s.t.Errorf("admit() = %+v, %v; want %+v", got, err, x.want)
			}
		})
	}
}

// After some denials on any route of a group, a key is denied on all routes of the group.
func TestPenaltyOfAGroup(t *testing.T) {
	abuse, route := newLimit("abuse", "2/hour fixed", by(byUser), penalty), newLimit("slow", "1/minute", by(byUser))
	for name, slowRoute := range map[string]func(s *service) handler{
		"together":                 func(s *service) handler { return s.wrap(respond, abuse, route) },
		"the penalty outside":      func(s *service) handler { return s.wrap(s.wrap(respond, route), abuse) },
		"the penalty twice":        func(s *service) handler { return s.wrap(s.wrap(respond, abuse, route), abuse) },
		"a route with another key": func(s *service) handler { return s.wrap(s.wrap(respond, newLimit("slow", "1/minute")), abuse) },
	} {
		simulate(t, name, func(s *service) {
			slow, fast, eve := slowRoute(s), s.wrap(respond, abuse), call{user: "eve"}
			s.want(slow, eve, ok, denied)
			s.want(fast, eve, ok)
			s.want(slow, eve, denied)
			s.want(fast, eve, denied)
			s.want(fast, call{user: "bob"}, ok)
			time.Sleep(59 * time.Minute)
			if _, d, _ := s.admit(eve, abuse); d == nil || !d.Penalized {
				s.t.Errorf("admit(eve) = %+v, want a denial by the penalty", d)
			}
			time.Sleep(time.Minute)
			s.want(slow, eve, ok)
		})
	}
}

// Neither an outage nor a penalty itself is a reason for a penalty.
func TestDenialsWithoutAPenalty(t *testing.T) {
	s, abuse, api := newService(t), newLimit("abuse", "1/hour", penalty), newLimit("api", "5/hour; policy deny")
	for _, reason := range []bucket.Reason{bucket.ByPolicy, bucket.ByPenalty} {
		s.use(taking{s.node, func(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
			if rule == api.Rule {
				return bucket.Decision{Reason: reason, RetryAfter: time.Second}, nil
			}
			return s.node.Take(ctx, rule, key, tokens)
		}})
		s.want(s.wrap(respond, abuse, api), call{}, denied)
		s.wantLeft(abuse, "everybody", 1)
	}
}

func TestHangingUpAvoidsNoPenalty(t *testing.T) {
	s, abuse := newService(t), newLimit("abuse", "1/day", penalty)
	ctx, hangUp := context.WithCancel(t.Context())
	s.use(taking{s.node, func(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
		defer hangUp()
		return s.node.Take(ctx, rule, key, tokens)
	}})
	s.want(s.wrap(respond, abuse, newLimit("none", "0/hour")), call{Context: ctx}, denied)
	s.wantLeft(abuse, "everybody", 0)
}

// A client that waits for RetryAfter passes, even if its denial has used a penalty up.
func TestRetryAfterIncludesPenalties(t *testing.T) {
	simulate(t, "two denials", func(s *service) {
		abuse, route := newLimit("abuse", "2/hour fixed", penalty), newLimit("slow", "1/minute")
		s.want(s.wrap(respond, abuse, route), call{}, ok)
		for _, want := range []time.Duration{time.Minute, time.Hour} {
			req, d, _ := s.admit(call{}, abuse, route)
			if got := req.Checks[d.Index].Decision.RetryAfter; got != want {
				s.t.Errorf("RetryAfter is %v, want %v", got, want)
			}
		}
	})
}
