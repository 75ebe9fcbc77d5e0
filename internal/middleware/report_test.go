package middleware

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// recordingTracer keeps the latest report as text.
type recordingTracer struct {
	bucket.Limiter
	report string
}

func (t *recordingTracer) Untraced() bucket.Limiter { return t.Limiter }

func (t *recordingTracer) TraceRequest(_ context.Context, r Report, waited time.Duration) {
	t.report = fmt.Sprintf("%s %t %v %v", r.Rule.Name(), r.Decision.Allowed, ReasonAttr(r.Decision).Value, waited)
}

// The tracer learns of the decision that holds the third request back most, among nested middlewares.
func TestReportOfARequest(t *testing.T) {
	for name, x := range map[string]struct{ outer, inner, want string }{
		"fewer tokens":         {"5/hour", "9/hour", "outer true none 0s"},
		"a tie":                {"10/day", "10/minute", "outer true none 0s"},
		"a reserve":            {"7/hour", "10/hour; low priority 50%", "inner true none 0s"},
		"a denial":             {"1/hour; mode shadow", "1/minute", "inner false <nil> 0s"},
		"a penalty":            {"9/hour", "1/minute; penalty 1/hour", "inner false penalty 0s"},
		"a shadow rule":        {"1/hour; mode shadow", "3/hour", "outer true <nil> 0s"},
		"a rule that is off":   {"9/hour", "1/hour; mode off", "outer true none 0s"},
		"an outer rule's wait": {"1/second leaky burst 9", "4/hour", "inner true none 1s"},
	} {
		simulate(t, name, func(s *service) {
			tracer := &recordingTracer{Limiter: s.node}
			s.use(tracer)
			h := s.wrap(s.wrap(respond, newLimit("inner", x.inner)), newLimit("outer", x.outer))
			for range 3 {
				h(call{})
			}
			if tracer.report != x.want {
				s.t.Errorf("the report is %q, want %q", tracer.report, x.want)
			}
		})
	}
}
