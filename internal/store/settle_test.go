package store_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// Only a cost of 0 cancels a turn. Any other cost stays charged.
func TestSettlementOfATurn(t *testing.T) {
	for cost, want := range map[int64]int64{0: 10, 2: 8, 6: 4, 7: 3} {
		s, rule := newStore(0), newRule(t, 0, tokenBucket(10, day))
		take(t, s, rule, "alice", 6, 0)
		settle := store.Request{Rule: rule, Digest: digest("alice"), Op: store.Settle, Tokens: cost, Receipt: limit.Receipt{Tokens: 6, IsTurn: true}}
		if v := ask(t, s, settle, 0); v.Remaining != want || v.Charged != cost-6 {
			t.Errorf("settling a turn of 6 tokens for %d = %+v, want %d remaining", cost, v, want)
		}
	}
}

func TestCanEndDenial(t *testing.T) {
	five := limit.Receipt{Tokens: 5}
	for name, tt := range map[string]struct {
		request store.Request
		want    bool
	}{
		"a charge":              {store.Request{Op: store.Take, Tokens: 1}, false},
		"a peek with a receipt": {store.Request{Op: store.Peek, Receipt: five}, false},
		"a reset":               {store.Request{Op: store.Reset}, true},
		"a block":               {store.Request{Op: store.Block, BlockFor: time.Hour}, false},
		"the end of a block":    {store.Request{Op: store.Block}, true},
		"a lower cost":          {store.Request{Op: store.Settle, Tokens: 4, Receipt: five}, true},
		"the same cost":         {store.Request{Op: store.Settle, Tokens: 5, Receipt: five}, false},
		"a higher cost":         {store.Request{Op: store.Settle, Tokens: 6, Receipt: five}, false},
	} {
		if got := tt.request.CanEndDenial(); got != tt.want {
			t.Errorf("CanEndDenial(%s) = %t, want %t", name, got, tt.want)
		}
	}
}

func TestIgnoredRefund(t *testing.T) {
	refund := store.Request{Op: store.Settle, Tokens: 30, Receipt: limit.Receipt{Tokens: 100}}
	for verdict, want := range map[store.Verdict]int64{{Charged: -70}: 0, {Charged: -60}: 10, {Charged: -90}: 0, {}: 70, {IsRepeat: true}: 0} {
		if got := refund.IgnoredRefund(verdict); got != want {
			t.Errorf("IgnoredRefund(%+v) = %d, want %d", verdict, got, want)
		}
	}
}
