package middleware

import (
	"context"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestSlotLastsUntilTheHandlerReturns(t *testing.T) {
	simulate(t, "after a hang-up", func(s *service) {
		slots := newLimit("slots", "1 concurrent")
		h, first := s.wrap(respond, slots), s.hangingUpAfter(time.Second)
		first.duration = time.Minute
		go s.want(h, first, ok)
		time.Sleep(59 * time.Second)
		s.want(h, call{}, denied)
		time.Sleep(2 * time.Second)
		s.want(h, call{}, ok, ok)
	})
}

// acquiring is a limiter whose Acquire has a fixed result, and counts the releases.
type acquiring struct {
	bucket.Limiter
	decision bucket.Decision
	err      error
	releases int
}

func (l *acquiring) Acquire(context.Context, *bucket.Rule, string) (func(), bucket.Decision, error) {
	return func() { l.releases++ }, l.decision, l.err
}

func TestReleaseIsCalledOnce(t *testing.T) {
	for name, l := range map[string]*acquiring{
		"allowed":          {decision: bucket.Decision{Allowed: true}},
		"the mode shadow":  {decision: bucket.Decision{Allowed: true, WouldDeny: true}},
		"denied":           {},
		"no decision":      {err: errDown},
		"a delay too long": {decision: bucket.Decision{Allowed: true, Delay: time.Hour}},
	} {
		simulate(t, name, func(s *service) {
			l.Limiter = s.node
			s.use(l)
			req, denial, err := s.admit(s.within(time.Minute), newLimit("slots", "2 concurrent"))
			if runs := denial == nil && err == nil; (len(req.releases) > 0) != runs {
				s.t.Errorf("admitted = %t, holds slots = %t; want both or neither", runs, len(req.releases) > 0)
			}
			req.Release()
			req.Release()
			if l.releases != 1 {
				s.t.Errorf("the slot was released %d times, want 1", l.releases)
			}
		})
	}
}
