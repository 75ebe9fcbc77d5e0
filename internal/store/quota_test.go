package store_test

import (
	"testing"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// Only an import that raises a usage keeps its rule out of the sum after a split. A job that exports all
// keys must not, even if it has to repeat its requests.
func TestOnlyARaisedQuotaIsADecrease(t *testing.T) {
	rule, today := newRule(t, 0, specTable["calendar window"]), epoch/second
	for name, tt := range map[string]struct {
		tokens, asOf int64
		want         int
	}{
		"a read":           {0, 0, 0},
		"a known count":    {3, today, 0},
		"an earlier day":   {4, today - day/second, 0},
		"a count above it": {4, today, 1},
	} {
		s, key := newStore(0), digest("acme")
		take(t, s, rule, "acme", 3, 0)
		ask(t, s, store.Request{Op: store.Quota, Rule: rule, Digest: key, Tokens: tt.tokens, AsOf: tt.asOf, IsRetry: true}, 0)
		if got := s.Decreases(key.Partition()); len(got) != tt.want {
			t.Errorf("after %s, Decreases() = %v, want %d", name, got, tt.want)
		}
	}
}

func TestQuotaOfALimitWithoutPeriods(t *testing.T) {
	for _, spec := range []limit.Spec{specTable["aligned window"], specTable["token bucket"], {Kind: limit.FixedWindow, Per: day, Calendar: true}} {
		v := ask(t, newStore(0), store.Request{Op: store.Quota, Rule: newRule(t, 0, spec), Digest: digest("acme")}, 0)
		if got := v.QuotaUsage(); !got.IsUnknown {
			t.Errorf("QuotaUsage() under %+v = %+v, want IsUnknown", spec, got)
		}
	}
}
