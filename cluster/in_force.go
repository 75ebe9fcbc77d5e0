package cluster

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/killswitch"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/spent"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file finds the rule that decides for a key, from the caller's rule, its exceptions and the
// overrides.

// InForce returns the rule that applies to key in place of the given one: the same rule, unless an
// Override or an exception of a rules file changes it. It doesn't report blocks; Usage does.
func (n *Node) InForce(rule *bucket.Rule, key string) *bucket.Rule {
	if isEmpty(rule) {
		return rule
	}
	return n.resolve(n.subject(rule, key)).rule
}

// subject is a key under a caller's rule, without its text.
type subject struct {
	rule      *bucket.Rule
	digest    store.Digest         // of the key's buckets
	holder    store.Digest         // of the key whose overrides count; see package spent
	exception *exception.Exception // or nil
}

func (n *Node) subject(rule *bucket.Rule, key string) subject {
	s := subject{rule: rule, digest: n.digest(rule, key)}
	s.holder = s.digest
	if holder, isSpentKey := spent.Holder(key); isSpentKey {
		key, s.holder = holder, n.digest(rule, holder)
	}
	s.exception = exception.Find(rule, key)
	return s
}

// account returns what a receipt needs to find its buckets and its rule again.
func (n *Node) account(s subject) opaque.Account {
	return opaque.Account{Issuer: n, Rule: s.rule, Digest: [2]uint64{s.digest.Hi, s.digest.Lo}, Exception: s.exception}
}

func subjectOf(a opaque.Account) subject {
	digest := store.Digest{Hi: a.Digest[0], Lo: a.Digest[1]}
	return subject{a.Rule.(*bucket.Rule), digest, digest, a.Exception.(*exception.Exception)}
}

// resolved is what holds for a subject.
type resolved struct {
	rule          *bucket.Rule
	blockedUntil  int64 // Unix time in nanoseconds; 0 without a block by an override
	stricterUntil int64 // likewise, the first end of an override that makes the rule stricter
	isExempt      bool  // the rule is off for this key, and not for all
}

func (r resolved) pathIfOff() bucket.Path {
	if r.isExempt {
		return bucket.PathExempt
	}
	return bucket.PathOff
}

// blockedFor returns the rest of a block by an override, or 0.
func (n *Node) blockedFor(r resolved) time.Duration {
	if r.blockedUntil == 0 {
		return 0
	}
	return max(0, time.Unix(0, r.blockedUntil).Sub(n.clock.Wall()))
}

// retryAfter shortens the wait of a denied request to the end of an override that may be its cause.
// A customer whose monthly quota is lowered for ten minutes must not be sent away for a month.
func (n *Node) retryAfter(r *request, wait time.Duration) time.Duration {
	if r.stricterUntil == 0 {
		return wait
	}
	if isTooCostlyAnyway := r.Tokens > r.subject.rule.Capacity(); isTooCostlyAnyway {
		return wait
	}
	rest := time.Unix(0, r.stricterUntil).Sub(n.clock.Wall())
	return max(n.blockedFor(r.resolved), min(wait, max(time.Millisecond, rest)))
}

// resolve returns what holds for a subject now.
func (n *Node) resolve(s subject) resolved {
	all := n.inForce.Load()
	if all == nil && s.exception == nil {
		return resolved{rule: s.rule}
	}
	r := opaque.Remember(opaque.Rule(s.rule).Memo, all, func() *resolver { return newResolver(s.rule, all) })
	if len(r.byKey[s.holder]) == 0 {
		s.holder = store.Digest{} // so that all other keys share one result
	}
	if s.holder == (store.Digest{}) && s.exception == nil {
		return r.usual
	}
	return r.special(variant{s.holder, s.exception})
}

// inForce has the overrides in force by the names of their rules, the oldest first. It never
// changes.
type inForce map[string][]*pb.Override

// overridesChanged receives the overrides in force after each change.
func (n *Node) overridesChanged(all []*pb.Override) {
	next := inForce{}
	for _, o := range all {
		next[string(o.Rule)] = append(next[string(o.Rule)], o)
	}
	if len(all) == 0 {
		n.inForce.Store(nil)
	} else {
		n.inForce.Store(&next)
	}
	if n.snapshots != nil {
		n.snapshots.Wake()
	}
}

// resolver applies one value of inForce to one rule. It lives in the rule's memo.
type resolver struct {
	forAllKeys  resolved                        // with the overrides for the name and the plan
	usual       resolved                        // and with the kill switch
	byKey       map[store.Digest][]*pb.Override // the weakest first
	forAllRules []*pb.Override
	variants    sync.Map // the resolved for each variant that was asked for
}

// variant stands for the keys that have the same overrides and exceptions.
type variant struct {
	key       store.Digest // zero without an override
	exception *exception.Exception
}

// newResolver takes nil for no overrides.
func newResolver(rule *bucket.Rule, all *inForce) *resolver {
	r := &resolver{forAllKeys: resolved{rule: rule}, usual: resolved{rule: rule}}
	if all == nil {
		return r
	}
	own := (*all)[rule.Name()]
	if rule.Plan() != "" {
		own = slices.Concat(own, (*all)[rule.FullName()])
	}
	for _, o := range own {
		if len(o.Key) == 0 {
			r.forAllKeys = r.forAllKeys.with(o)
			continue
		}
		if r.byKey == nil {
			r.byKey = map[store.Digest][]*pb.Override{}
		}
		key := decodeDigest(o.Key)
		r.byKey[key] = append(r.byKey[key], o)
	}
	if !killswitch.Spares(rule) {
		r.forAllRules = (*all)[""]
	}
	r.usual = r.forAllKeys
	r.usual.rule = r.switched(r.usual.rule)
	return r
}

// switched applies the kill switch.
func (r *resolver) switched(rule *bucket.Rule) *bucket.Rule {
	for _, o := range r.forAllRules {
		rule, _ = apply(rule, changeOf(o))
	}
	return rule
}

func (r *resolver) special(v variant) resolved {
	if known, ok := r.variants.Load(v); ok {
		return known.(resolved)
	}
	result := r.forAllKeys
	for _, change := range v.exception.Changes() {
		result.rule, _ = apply(result.rule, change)
	}
	for _, o := range r.byKey[v.key] {
		result = result.with(o)
	}
	result.rule = r.switched(result.rule)
	result.isExempt = result.rule.Mode() == bucket.Off && r.usual.rule.Mode() != bucket.Off
	r.variants.Store(v, result)
	return result
}

// with returns what holds under one more override. One that doesn't fit the rule changes nothing.
func (r resolved) with(o *pb.Override) resolved {
	changed, fits := apply(r.rule, changeOf(o))
	if !fits {
		return r
	}
	if o.Block {
		r.blockedUntil = max(r.blockedUntil, o.Until)
	}
	if isStricter(changed, r.rule) {
		r.stricterUntil = min(cmp.Or(r.stricterUntil, o.Until), o.Until)
	}
	r.rule = changed
	return r
}

// isStricter reports whether a changed rule can deny a request that the former one allows.
func isStricter(changed, former *bucket.Rule) bool {
	before := former.Limits()
	for i, l := range changed.Limits() {
		if l.Count < before[i].Count || l.Capacity() < before[i].Capacity() {
			return true
		}
	}
	return changed.Mode() == bucket.Enforce && former.Mode() != bucket.Enforce
}

// apply returns the rule with a change, or the same rule if the change doesn't fit.
func apply(rule *bucket.Rule, change bucket.Change) (_ *bucket.Rule, fits bool) {
	changed, err := rule.Apply(change)
	if err != nil {
		return rule, false
	}
	return changed, true
}

// decodeDigest reverses encodeDigest. Other bytes give a digest that no key has.
func decodeDigest(b []byte) store.Digest {
	var padded [16]byte
	copy(padded[:], b)
	return store.Digest{Hi: binary.BigEndian.Uint64(padded[:]), Lo: binary.BigEndian.Uint64(padded[8:])}
}
