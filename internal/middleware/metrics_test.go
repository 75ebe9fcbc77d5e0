package middleware

import (
	"context"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// outcomes are the decisions of one rule in the metrics.
type outcomes struct{ allowed, denied, wouldDeny int64 }

func (s *service) outcomesOf(rule string) outcomes {
	counts := map[cluster.Outcome]int64{}
	for _, d := range s.node.Metrics().Decisions {
		if d.Rule == rule {
			counts[d.Outcome] += d.Count
		}
	}
	return outcomes{counts[cluster.Allowed], counts[cluster.Denied], counts[cluster.WouldDeny]}
}

// Under a rule, a request counts once in the metrics and the top keys, whichever calls it needs.
func TestRequestCountsOnce(t *testing.T) {
	api := func(text string, opts ...option) limit { return newLimit("api", text, opts...) }
	peeking := func(text string) limit { return api(text, peekFirst, costAfter(1)) }
	denyAll := newLimit("other", "0/day")
	enforced, shadowed := outcomes{allowed: 90, denied: 10}, outcomes{allowed: 90, wouldDeny: 10}
	for name, tt := range map[string]struct {
		limits []limit
		want   outcomes
	}{
		"Take":                         {[]limit{api("90/day")}, enforced},
		"TakeAll":                      {[]limit{api("90/day"), newLimit("other", "999/day", by(byUser))}, enforced},
		"OnlyStatus":                   {[]limit{api("90/day", only(ok))}, enforced},
		"OnlyStatus with a log":        {[]limit{api("90/day log", only(ok))}, enforced},
		"PeekFirst":                    {[]limit{peeking("90/day")}, enforced},
		"PeekFirst beside a limit":     {[]limit{newLimit("other", "999/day"), peeking("90/day")}, enforced},
		"PeekFirst with a log":         {[]limit{peeking("90/day log")}, enforced},
		"PeekFirst with a penalty":     {[]limit{peeking("90/day; penalty 5/day fixed")}, enforced},
		"PeekFirst in shadow mode":     {[]limit{peeking("90/day; mode shadow")}, shadowed},
		"SharedPenalty":                {[]limit{api("90/day", penalty), denyAll}, enforced},
		"SharedPenalty in shadow mode": {[]limit{api("90/day; mode shadow", penalty), denyAll}, shadowed},
	} {
		simulate(t, name, func(s *service) {
			h := s.wrap(respond, tt.limits...)
			for range 100 {
				h(call{user: "ann"})
				s.wantLeft(api("90/day"), "a lookup", 90)
			}
			if got := s.outcomesOf("api"); got != tt.want {
				s.t.Errorf("decisions of 100 requests = %+v, want %+v", got, tt.want)
			}
			top := s.node.TopKeys()[0]
			if len(top.Used) != 1 || top.Used[0].Count != 90 {
				s.t.Errorf("most used keys = %+v, want one with 90 tokens", top.Used)
			}
			if len(top.Denied) != 1 || top.Denied[0].Count != 10 {
				s.t.Errorf("most denied keys = %+v, want one with 10 denials", top.Denied)
			}
		})
	}
}

// A Take would cost another message. And after the owner's crash, slack could admit it although the
// key is used up.
func TestDeniedPeekIsNotRepeatedAsATake(t *testing.T) {
	s := newService(t)
	s.use(taking{s.node, func(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
		t.Error("Take was called, want only a Peek")
		return s.node.Take(ctx, rule, key, tokens)
	}})
	s.want(s.wrap(respond, newLimit("api", "100/day; slack 50", peekFirst, costAfter(100))), call{}, ok, denied)
}
