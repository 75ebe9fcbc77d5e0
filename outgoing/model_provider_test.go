package outgoing_test

import (
	"net/http"
	"sync"
	"time"
)

// meter is one per-minute limit of a provider. It shares no code with Shoal's algorithms.
type meter interface {
	left() float64
	charge(amount float64)
}

// providerAlgorithms has the ways in which providers count.
var providerAlgorithms = map[string]func(perMinute float64) meter{
	"token bucket":   func(n float64) meter { return &tokenBucket{perMinute: n, level: n, updated: time.Now()} },
	"sliding minute": func(n float64) meter { return &window{perMinute: n, expiry: aMinuteLater} },
	"fixed minute":   func(n float64) meter { return &window{perMinute: n, expiry: nextFullMinute} },
}

type tokenBucket struct {
	perMinute, level float64
	updated          time.Time
}

func (b *tokenBucket) left() float64 {
	b.level = min(b.perMinute, b.level+b.perMinute*time.Since(b.updated).Minutes())
	b.updated = time.Now()
	return b.level
}

func (b *tokenBucket) charge(amount float64) { b.level = b.left() - amount }

// window counts each charge until its expiry.
type window struct {
	perMinute, used float64
	expiry          func(charged time.Time) time.Time
	charges         []windowCharge // oldest first
}

type windowCharge struct {
	amount float64
	expiry time.Time
}

func aMinuteLater(t time.Time) time.Time   { return t.Add(time.Minute) }
func nextFullMinute(t time.Time) time.Time { return t.Truncate(time.Minute).Add(time.Minute) }

func (w *window) left() float64 {
	for len(w.charges) > 0 && time.Until(w.charges[0].expiry) <= 0 {
		w.used -= w.charges[0].amount
		w.charges = w.charges[1:]
	}
	return w.perMinute - w.used
}

func (w *window) charge(amount float64) {
	w.used += amount
	w.charges = append(w.charges, windowCharge{amount, w.expiry(time.Now())})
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
type modelProvider struct {
	mu               sync.Mutex
	tokens, requests meter
	modelCounts
}

type modelCounts struct{ accepted, refused, usedTokens float64 }

func (p *modelProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	q := r.Context().Value(questionKey{}).(question)
	if !p.admit(q) {
		time.Sleep(50 * time.Millisecond)
		return answering(tryResult(http.StatusTooManyRequests), http.NoBody)(r)
	}
	time.Sleep(q.duration())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tokens.charge(float64(q.answer))
	p.usedTokens += float64(q.answer)
	return answering(fine, http.NoBody)(r)
}

func (p *modelProvider) admit(q question) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.requests.left() < 1 || p.tokens.left() < float64(q.prompt) {
		p.refused++
		return false
	}
	p.requests.charge(1)
	p.tokens.charge(float64(q.prompt))
	p.accepted++
	p.usedTokens += float64(q.prompt)
	return true
}

func (p *modelProvider) counts() modelCounts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.modelCounts
}
