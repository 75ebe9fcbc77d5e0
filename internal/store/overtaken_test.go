package store_test

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// A caller reads the clock before the store takes a lock, so a later request can come first. The
// overtaken request gets the last token, and can give the token back.
func TestOvertakenRequest(t *testing.T) {
	for name, spec := range specTable {
		t.Run(name, func(t *testing.T) {
			s, r := newStore(0), store.Request{Rule: newRule(t, 0, spec), Digest: digest("alice"), Tokens: 9}
			const early, late = second, second + 1000
			ask(t, s, r, late)
			r.Tokens = 1
			v := ask(t, s, r, early)
			if !v.Allowed || v.Remaining != 0 {
				t.Fatalf("taking the last token = %+v, want allowed with 0 remaining", v)
			}
			if v := ask(t, s, r, early); v.Allowed {
				t.Errorf("taking from the empty bucket = %+v, want denied", v)
			}
			r.Op, r.Tokens, r.Receipt = store.Settle, 0, limit.Receipt{Tokens: 1, Age: time.Duration(late - (early + int64(v.Late)))}
			if v := ask(t, s, r, late); v.Remaining != 1 {
				t.Errorf("refund = %+v, want 1 remaining", v)
			}
		})
	}
}
