// Package buckettest provides a fake limiter for testing a service.
//
//	limiter := buckettest.New(t)
//	handler := newHandler(limiter) // the code under test calls httpmw.New(limiter, key)
//
//	limiter.Deny("search", time.Minute)
//	// now the handler answers 429, with Retry-After: 60
//
// The middleware sets the same headers as in production. To test the limits themselves, use a
// cluster.Node with the zero Config in a testing/synctest bubble, where a day takes no time. The
// page docs/testing.md shows both.
package buckettest

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/catalog"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// T is the part of testing.TB that a Limiter needs.
type T interface {
	Helper()
	Errorf(format string, args ...any)
	Cleanup(func())
}

// Limiter is a bucket.Limiter that counts charges, and denies only what the test tells it to deny,
// what the code under test has blocked, and what costs more than a full bucket holds. Its tokens
// never come back by themselves. It is safe for concurrent use.
//
// A Limiter fails the test if a call is wrong: a nil rule, a negative cost, a rule of the wrong kind,
// another limiter's receipt, or a receipt that is used twice. At the end of the test it also reports
// each rule or limit that the test has named, as in Deny or Charged, and that the code under test has
// never used. So a misspelled name can't make a test pass.
//
// A Limiter returns the same errors as a node, such as bucket.ErrNever. To simulate trouble in a
// cluster, such as bucket.ErrNoOwner, embed the Limiter and override a method.
type Limiter struct {
	//lint:ignore U1000 package catalog reaches it through a promoted method
	routes // the routes that httpmw and grpcmw registered with this limiter
	t      T

	mu            sync.Mutex
	denials       []denial
	charged       map[account]int64 // charged tokens, or running requests
	blocked       map[account]time.Time
	charges       []*charge        // each charge with a receipt, at the index of its serial
	requestedKeys map[account]bool // keys that the code under test requested
	deniedKeys    map[account]bool // keys passed to DenyKey
	namesInTest   map[name]bool    // rules and limits that the test named
	namesInCode   map[name]bool    // rules and limits that the code under test uses
}

// routes gives the embedded catalog a field name that isn't exported.
//
//lint:ignore U1000 see the field
type routes = catalog.Catalog[*bucket.Rule]

var _ bucket.Limiter = (*Limiter)(nil)

type account struct{ rule, key string }

// charge is what a receipt refers to.
type charge struct {
	key     string
	settled opaque.Settled
}

// name identifies a rule, or one of its limits.
type name struct{ rule, limit string }

// denial records a call to Deny, DenyKey or DenyLimit.
type denial struct {
	name
	key        *string // nil for all keys
	retryAfter time.Duration
}

// New returns a Limiter that allows every request. t is usually a *testing.T.
func New(t T) *Limiter {
	l := &Limiter{
		t: t, charged: map[account]int64{}, blocked: map[account]time.Time{},
		namesInTest: map[name]bool{}, namesInCode: map[name]bool{}, requestedKeys: map[account]bool{}, deniedKeys: map[account]bool{},
	}
	catalog.SetLimiter(l)
	t.Cleanup(l.checkNames)
	return l
}

// Deny denies all requests under the rule with this name from now on. retryAfter is the time that
// the client is told to wait. The decisions name the limit with the smallest capacity.
func (l *Limiter) Deny(rule string, retryAfter time.Duration) {
	l.deny(denial{name{rule: rule}, nil, retryAfter})
}

// DenyKey is like Deny, but for one key. Pass the key as the limiter receives it: with a key function
// such as httpmw.Bearer, that is a hash of the token. The test fails if no request has that key.
func (l *Limiter) DenyKey(rule, key string, retryAfter time.Duration) {
	l.deny(denial{name{rule: rule}, &key, retryAfter})
}

// DenyLimit is like Deny, but attributes the denial to one limit or penalty of the rule. limit is
// its bucket.Limit.String: a name such as "quota", or a text such as "10 per 1 minute". A rule with
// the same name but without that limit is not denied.
func (l *Limiter) DenyLimit(rule, limit string, retryAfter time.Duration) {
	l.deny(denial{name{rule, limit}, nil, retryAfter})
}

func (l *Limiter) deny(d denial) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.namesInTest[d.name] = true
	if d.key != nil {
		l.deniedKeys[account{d.rule, *d.key}] = true
	}
	l.denials = append(l.denials, d)
}

// Allow ends the effect of Deny, DenyKey and DenyLimit on the rule.
func (l *Limiter) Allow(rule string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.namesInTest[name{rule: rule}] = true
	l.denials = slices.DeleteFunc(l.denials, func(d denial) bool { return d.rule == rule })
}

// Charged returns the tokens that key was charged under the rule, or the number of its running
// requests under a concurrency limit.
func (l *Limiter) Charged(rule, key string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.namesInTest[name{rule: rule}] = true
	return l.charged[account{rule, key}]
}

// recordNames records that the code under test uses the rule and its limits. l.mu must be held.
func (l *Limiter) recordNames(rule *bucket.Rule) {
	l.namesInCode[name{rule: rule.Name()}] = true
	for _, limit := range slices.Concat(rule.Limits(), rule.Penalties()) {
		l.namesInCode[name{rule.Name(), limit.String()}] = true
	}
}

// checkNames fails the test for each rule, limit or key that the test named and the code under test
// never used. It runs at the end of the test, because a test may deny a rule before its first use.
func (l *Limiter) checkNames() {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, route := range catalog.List(l) {
		if route.Rule != nil {
			l.recordNames(route.Rule)
		}
	}
	for a := range l.deniedKeys {
		if !l.requestedKeys[a] {
			l.t.Errorf("buckettest: the test denies the key %q under the rule %q, but no request had that key", a.key, a.rule)
		}
	}
	limits := map[string][]string{} // limit names by rule name
	for n := range l.namesInCode {
		if n.limit != "" {
			limits[n.rule] = append(limits[n.rule], n.limit)
		}
	}
	for n := range l.namesInTest {
		switch {
		case l.namesInCode[n]:
		case limits[n.rule] == nil:
			l.t.Errorf("buckettest: the test names the rule %q, but the code under test has only the rules %q", n.rule, slices.Sorted(maps.Keys(limits)))
		default:
			l.t.Errorf("buckettest: the test names the limit %q, but the rule %q has only the limits %q", n.limit, n.rule, slices.Sorted(slices.Values(limits[n.rule])))
		}
	}
}
