package admin

import (
	"crypto/rand"
	"crypto/subtle"
	"maps"
	"net/http"
	"sync"
	"time"
)

// pace is a token bucket in the form of GCRA.
type pace struct {
	burst int
	every time.Duration
}

// Failed authorizations are limited for each address, and for all together. The node has no part in this,
// because an operator can switch its rules off.
var (
	perAddress = pace{burst: 20, every: 5 * time.Second}
	inTotal    = pace{burst: 100, every: time.Second}
)

// take returns the time at which a bucket is full again after one more token, and whether it has that token.
func (p pace) take(full, now time.Time) (next time.Time, ok bool) {
	next = now.Add(max(0, full.Sub(now)) + p.every)
	return next, next.Sub(now) <= time.Duration(p.burst)*p.every
}

// guesses limits the checks of passwords. A check is charged in advance, so parallel guesses gain nothing.
type guesses struct {
	// pass is the value of a cookie for browsers that were authorized before. They aren't limited, so an
	// attacker behind the same proxy can't lock out an operator at work. The cookie authorizes nothing.
	pass string

	mu        sync.Mutex
	total     time.Time
	byAddress map[string]time.Time // bounded by inTotal, because full buckets are removed
}

const passCookie = "shoal_operator"

func newGuesses() *guesses { return &guesses{pass: rand.Text(), byAddress: map[string]time.Time{}} }

func (g *guesses) hasPass(r *http.Request) bool {
	c, err := r.Cookie(passCookie)
	return err == nil && subtle.ConstantTimeCompare([]byte(c.Value), []byte(g.pass)) == 1
}

// take reports whether the password of a request from the address may be checked.
func (g *guesses) take(address string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	total, hasTotal := inTotal.take(g.total, now)
	own, hasOwn := perAddress.take(g.byAddress[address], now)
	if !hasTotal || !hasOwn {
		return false
	}
	maps.DeleteFunc(g.byAddress, func(_ string, full time.Time) bool { return !full.After(now) })
	g.total, g.byAddress[address] = total, own
	return true
}

// refund undoes take after a right password, and gives the browser the pass.
func (g *guesses) refund(w http.ResponseWriter, r *http.Request, address string) {
	http.SetCookie(w, &http.Cookie{Name: passCookie, Value: g.pass, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.total = g.total.Add(-inTotal.every)
	g.byAddress[address] = g.byAddress[address].Add(-perAddress.every)
}
