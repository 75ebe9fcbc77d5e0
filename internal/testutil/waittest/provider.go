package waittest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"
)

// Provider is a fake API that refuses the calls over its limits. A call is an HTTP request, which
// costs one token, or [Provider.Call]. The zero value accepts all calls at once. A Provider is safe
// for concurrent use.
type Provider struct {
	Requests, Tokens  Meter     // nil for no limit
	BanFrom, BanUntil time.Time // all calls in between are refused

	Latency time.Duration // of RoundTrip, in each direction
	Work    time.Duration // for an accepted request
	Body    string        // the JSON for an accepted request
	// Refuse answers a refused request. It must be set if there can be one.
	Refuse func(w http.ResponseWriter, banUntil time.Time)

	Accepted, Refused Log

	mu                   sync.Mutex
	usedTokens           int64
	running, mostRunning int
}

// Call receives a call, and reports whether it is accepted.
func (p *Provider) Call(tokens int64) bool { return p.admit(Call{}, tokens) }

func (p *Provider) admit(c Call, tokens int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	isBanned := time.Now().After(p.BanFrom) && time.Now().Before(p.BanUntil)
	if isBanned || p.Requests != nil && !p.Requests.fits(1) || p.Tokens != nil && !p.Tokens.fits(tokens) {
		p.Refused.add(c)
		return false
	}
	if p.Requests != nil {
		p.Requests.charge(1)
	}
	p.charge(tokens)
	p.Accepted.add(c)
	return true
}

// Charge adds tokens to the cost of an accepted call, even over the limit.
func (p *Provider) Charge(tokens int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.charge(tokens)
}

func (p *Provider) charge(tokens int64) {
	p.usedTokens += tokens
	if p.Tokens != nil {
		p.Tokens.charge(tokens)
	}
}

// Usage returns the tokens of all accepted calls, and the most requests that were worked on at once.
func (p *Provider) Usage() (tokens int64, mostRunning int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.usedTokens, p.mostRunning
}

func (p *Provider) addRunning(requests int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running += requests
	p.mostRunning = max(p.mostRunning, p.running)
}

// ServeHTTP receives a request.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	if !p.admit(Call{Path: r.URL.Path}, 1) {
		p.Refuse(w, p.BanUntil)
		return
	}
	p.addRunning(1)
	time.Sleep(p.Work)
	p.addRunning(-1)
	_, _ = io.WriteString(w, p.Body)
}

// RoundTrip receives a request without a network.
func (p *Provider) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	w := httptest.NewRecorder()
	time.Sleep(p.Latency)
	p.ServeHTTP(w, r)
	time.Sleep(p.Latency)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	response := w.Result()
	response.Request = r
	return response, nil
}
