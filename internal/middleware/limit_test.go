package middleware

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

func TestValidate(t *testing.T) {
	waits := func(l *limit) { l.Wait = new(cluster.Node).Wait }
	for _, x := range []struct {
		text string
		opts []option
		want string // "" for no error
	}{
		{"10/minute", []option{cost(10), costAfter(1), peekFirst}, ""},
		{"0/minute", nil, ""},
		{"5/minute log", []option{only(wrong)}, ""},
		{"10/minute", []option{cost(11)}, `Cost is 11, but rule "api" never has more than 10 tokens`},
		{"10/minute", []option{cost(1), costOfCall}, "Cost and CostBy"},
		{"10/minute", []option{only(wrong), costAfter(1)}, "mutually exclusive"},
		{"10/minute", []option{byHandler, costAfter(1)}, "mutually exclusive"},
		{"10/minute", []option{peekFirst}, "add CostAfter or OnlyStatus"},
		{"10/minute", []option{penalty, cost(2)}, "each denial costs one token"},
		{"10/minute", []option{penalty, waits}, "Wait has no effect"},
		{"2 concurrent", []option{cost(2)}, "costs one slot"},
		{"2 concurrent", []option{waits}, "doesn't support Wait"},
		{"2 concurrent", []option{penalty}, "a penalty must be a rate limit"},
		{"5/minute; penalty 1/hour", []option{only(wrong)}, "use the method SharedPenalty"},
		{"5/minute log", []option{costAfter(1)}, "a sliding log can't have a debt"},
		{"5/minute log", []option{byHandler}, "a sliding log can't have a debt"},
		{"5/minute log", []option{only(wrong), peekFirst}, "a sliding log can't have a debt"},
	} {
		l := newLimit("api", x.text, x.opts...)
		if errs := l.Validate(); len(errs) != min(len(x.want), 1) || !strings.Contains(fmt.Sprint(errs), x.want) {
			t.Errorf("%s: Validate() = %v, want %q", x.text, errs, x.want)
		}
	}
}

// The costs of a service aren't those of its penalties and slots, and a penalty counts all routes
// together.
func TestWith(t *testing.T) {
	base := newLimit("base", "9/hour", cost(2), only(wrong))
	base.PerRoute, base.Skips = true, []func(call) bool{func(call) bool { return true }}
	for _, x := range []struct {
		text                string
		isPenalty, perRoute bool
		cost                int64
	}{{"5/hour", false, true, 2}, {"5 concurrent", false, true, 1}, {"5/hour", true, false, 1}} {
		l := base.WithRule(bucket.MustRule("api", x.text), nil, x.isPenalty)
		if l.PerRoute != x.perRoute || l.Cost != x.cost || l.Key.Of == nil || !l.isExempt(call{}) || l.Validate() != nil {
			t.Errorf("%+v: derived limit = %+v, want a valid one with the case's settings, the key and the skips", x, l)
		}
	}
}

// A rule that Validate would refuse can come from RuleBy. It still limits, and the log names the
// mistake.
func TestChosenRulesThatDontFit(t *testing.T) {
	for name, x := range map[string]struct {
		text    string
		opts    []option
		allowed int
		log     string
	}{
		"PeekFirst":  {"4/minute log", []option{only(ok), peekFirst}, 4, "a sliding log can't have a debt"},
		"CostAfter":  {"4/minute log", []option{costAfter(2)}, 2, "a sliding log can't have a debt"},
		"by handler": {"4/minute log", []option{byHandler}, 2, "a sliding log can't have a debt"},
		"a penalty":  {"4/minute; penalty 9/hour", []option{only(ok)}, 4, "use the method SharedPenalty"},
	} {
		simulate(t, name, func(s *service) {
			l := chosenBy(func(call) *bucket.Rule { return bucket.MustRule("api", x.text) })
			for _, o := range x.opts {
				o(&l)
			}
			h := s.wrap(respond, l)
			if l.CostByHandler {
				h = s.wrap(settingCost(2), l)
			}
			s.want(h, call{}, append(slices.Repeat([]int{ok}, x.allowed), denied)...)
			s.wantLog(x.log)
		})
	}
}
