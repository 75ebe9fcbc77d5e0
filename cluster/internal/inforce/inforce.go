// Package inforce finds the rule that decides for a key, from the caller's rule, the key's
// exception in the rules file, and the operators' active overrides. It reads no clock.
package inforce

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/store"
)

// Override changes a rule or blocks a key, until some time.
type Override struct {
	Rule   string       // the name of a rule or a plan; "" for the kill switch
	Key    store.Digest // zero for all keys
	Change bucket.Change
	Blocks bool
	Until  int64 // in Unix nanoseconds
}

// forever is the Until of an exception, which never expires.
const forever = math.MaxInt64

// Terms describes the effects of overrides and exceptions on a key, other than changes to its rule.
type Terms struct {
	BlockedUntil int64   // when an override's block ends, in Unix nanoseconds; 0 if not blocked
	NextExpiry   *Expiry // nil if no override applies
	IsExempt     bool    // the rule is off for this key, but not for keys in general
}

// Expiry is the time at which an override of a key ends. A key's expiries form a list, the earliest
// first.
type Expiry struct {
	At   int64        // in Unix nanoseconds
	Then *bucket.Rule // the rule that applies to the key afterwards
	Next *Expiry
}

// Resolver holds the active overrides. The zero value has none, and is safe for concurrent use.
type Resolver struct {
	active  atomic.Pointer[overridesByRule] // nil if there are none
	changed atomic.Pointer[chan struct{}]   // nil until somebody calls Changed
}

// overridesByRule maps the names of rules ("api") and of plans ("api@gold") to their overrides. The
// name "" has the kill switch. The map and its values are immutable, so ruleResults can refer to
// them without a lock.
type overridesByRule map[string]overridesByKey

// overridesByKey maps the digests of keys to their overrides, oldest first. The zero digest has the
// overrides for all keys.
type overridesByKey map[store.Digest][]Override

// SetOverrides replaces the active overrides. The oldest comes first.
func (r *Resolver) SetOverrides(all []Override) {
	defer func() {
		if changed := r.changed.Swap(nil); changed != nil {
			close(*changed)
		}
	}()
	if len(all) == 0 {
		r.active.Store(nil)
		return
	}
	next := overridesByRule{}
	for _, o := range all {
		if next[o.Rule] == nil {
			next[o.Rule] = overridesByKey{}
		}
		next[o.Rule][o.Key] = append(next[o.Rule][o.Key], o)
	}
	r.active.Store(&next)
}

// Changed returns a channel that is closed after the next call of SetOverrides.
func (r *Resolver) Changed() <-chan struct{} {
	for {
		if changed := r.changed.Load(); changed != nil {
			return *changed
		}
		r.changed.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// HasOverrides reports whether any override is active.
func (r *Resolver) HasOverrides() bool { return r.active.Load() != nil }

// Resolve applies the active overrides and a key's exception, which may be nil, to a rule.
func (r *Resolver) Resolve(rule *bucket.Rule, key store.Digest, e *exception.Exception) (*bucket.Rule, Terms) {
	all := r.active.Load()
	if all == nil && e == nil {
		return rule, Terms{}
	}
	results := opaque.Remember(opaque.Rule(rule).Memo, all, func() *ruleResults { return newRuleResults(rule, all) })
	found := results.of(key, e)
	return found.rule, found.Terms
}

type result struct {
	rule *bucket.Rule
	Terms
}

// ruleResults holds the results of applying one set of overrides to one rule. It is cached in the
// rule's Memo, so that a request needn't build a changed rule again.
type ruleResults struct {
	rule *bucket.Rule
	// ofName and ofPlan have the overrides for the rule's name and for its plan.
	ofName, ofPlan overridesByKey
	killSwitches   []Override
	// usual is the result for keys without an override or an exception of their own.
	usual result
	// special maps each specialCase to its result.
	special sync.Map
}

// specialCase identifies a result other than the usual one. Keys that have the same exception, and
// no override of their own, share one specialCase.
type specialCase struct {
	key       store.Digest // zero if the key has no override
	exception *exception.Exception
}

// newRuleResults returns the results for rule. all is nil if there are no overrides.
func newRuleResults(rule *bucket.Rule, all *overridesByRule) *ruleResults {
	r := &ruleResults{rule: rule, usual: result{rule: rule}}
	if all == nil {
		return r
	}
	r.ofName = (*all)[rule.Name()]
	if rule.Plan() != "" {
		r.ofPlan = (*all)[rule.FullName()]
	}
	if !backchannel.KillSwitchSpares(rule) {
		r.killSwitches = (*all)[""][store.Digest{}]
	}
	r.usual = apply(rule, r.changesFor(specialCase{}))
	return r
}

func (r *ruleResults) of(key store.Digest, e *exception.Exception) result {
	c := specialCase{exception: e}
	if hasOverride := len(r.ofName[key])+len(r.ofPlan[key]) > 0; hasOverride {
		c.key = key
	}
	if c == (specialCase{}) {
		return r.usual
	}
	if known, ok := r.special.Load(c); ok {
		return known.(result)
	}
	found := apply(r.rule, r.changesFor(c))
	found.IsExempt = found.rule.Mode() == bucket.Off && r.usual.rule.Mode() != bucket.Off
	r.special.Store(c, found)
	return found
}

// changesFor returns what applies to a key, the lowest precedence first.
func (r *ruleResults) changesFor(c specialCase) []Override {
	var allKeys store.Digest
	changes := slices.Concat(r.ofName[allKeys], r.ofPlan[allKeys])
	for _, change := range c.exception.Changes() {
		changes = append(changes, Override{Change: change, Until: forever})
	}
	if c.key != allKeys {
		changes = slices.Concat(changes, r.ofName[c.key], r.ofPlan[c.key])
	}
	return append(changes, r.killSwitches...)
}

// apply applies changes to a rule in their order, and also finds the rules that will follow as they
// expire. A change that doesn't fit the rule, for example because it names a limit that the rule
// lacks, is ignored, but its block still applies. apply overwrites the slice.
func apply(rule *bucket.Rule, changes []Override) result {
	r, firstEnd := result{rule: rule}, int64(forever)
	for _, c := range changes {
		if changed, err := r.rule.Apply(c.Change); err == nil {
			r.rule = changed
		}
		if c.Blocks {
			r.BlockedUntil = max(r.BlockedUntil, c.Until)
		}
		firstEnd = min(firstEnd, c.Until)
	}
	if firstEnd != forever {
		then := apply(rule, slices.DeleteFunc(changes, func(c Override) bool { return c.Until == firstEnd }))
		r.NextExpiry = &Expiry{At: firstEnd, Then: then.rule, Next: then.NextExpiry}
	}
	return r
}
