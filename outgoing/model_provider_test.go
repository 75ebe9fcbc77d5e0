package outgoing_test

import (
	"net/http"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/waittest"
)

// providerAlgorithms has the ways in which providers count.
var providerAlgorithms = map[string]func(count int64, per time.Duration) waittest.Meter{
	"token bucket": func(n int64, per time.Duration) waittest.Meter {
		return waittest.TokenBucket(per/time.Duration(n), n, 0)
	},
	"sliding minute": waittest.SlidingLog,
	"fixed minute":   waittest.FixedWindow,
}

// question is one call to a model, in tokens. The call's context has it under questionKey.
type question struct{ prompt, answer int64 }

type questionKey struct{}

// duration returns the time in which a model answers.
func (q question) duration() time.Duration {
	return 500*time.Millisecond + time.Duration(q.answer)*5*time.Millisecond
}

// modelProvider is the API of a language model. It charges a prompt at once, and an answer at its
// end.
type modelProvider struct{ waittest.Provider }

func (p *modelProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	q := r.Context().Value(questionKey{}).(question)
	if !p.Call(q.prompt) {
		time.Sleep(50 * time.Millisecond)
		return answering(tryResult(http.StatusTooManyRequests), http.NoBody)(r)
	}
	time.Sleep(q.duration())
	p.Charge(q.answer)
	return answering(fine, http.NoBody)(r)
}
