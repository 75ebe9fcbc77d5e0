package outgoing_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/outgoing"
)

// While a call waits for its tokens, another call takes the last request of the day.
func TestTokensAreRefundedWithoutATurn(t *testing.T) {
	withAccount(t, func(a account) {
		a.tokens, a.requests = bucket.MustRule("tokens", "100/second fixed"), bucket.MustRule("requests", "1/day")
		useUp := func(rule *bucket.Rule) {
			if d, err := a.node.Take(a.Context(), rule, accountKey, rule.Capacity()); err != nil || !d.Allowed {
				a.Errorf("Take(%s) = %+v, %v, want it allowed", rule.Name(), d, err)
			}
		}
		useUp(a.tokens)
		time.AfterFunc(time.Second/2, func() { useUp(a.requests) })
		_, err := get(a.Context(), a.transport(answering(fine, http.NoBody)))
		if _, ok := errors.AsType[*outgoing.WaitError](err); !ok {
			a.Errorf("RoundTrip() = %v, want a WaitError", err)
		}
		a.want("after the refusal", 0)
	})
}
