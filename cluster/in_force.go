package cluster

import (
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/inforce"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
)

// InForce returns the rule that applies to key in place of the given one: the same rule, unless an
// Override or an exception of a rules file changes it. It doesn't report blocks; Usage does. The
// result is the rule that Take uses. It includes the effect of the kill switch, which Wait and
// AdmitJob ignore.
func (n *Node) InForce(rule *bucket.Rule, key string) *bucket.Rule {
	if isNilOrZero(rule) {
		return rule
	}
	if !n.resolver.HasOverrides() && exception.Count(rule) == 0 { // nothing can change the rule, so don't hash the key
		return rule
	}
	return n.resolve(n.newRuleAndKey(rule, key)).rule
}

// ruleAndKey identifies a key under the rule that the caller passed. It holds the key's digest
// instead of its text.
type ruleAndKey struct {
	rule   *bucket.Rule
	digest store.Digest // identifies the key's buckets
	// overrideKey is the digest by which overrides are looked up. It usually equals digest. But the
	// middleware may keep a second bucket for a client, under backchannel.SpentKey. The client's
	// overrides apply to that bucket too, so overrideKey is then the digest of the client's own key.
	overrideKey store.Digest
	exception   *exception.Exception // the key's exception in the rules file, or nil
}

func (n *Node) newRuleAndKey(rule *bucket.Rule, key string) ruleAndKey {
	s := ruleAndKey{rule: rule, digest: n.digest(rule, key)}
	s.overrideKey = s.digest
	if holder, isSpentKey := backchannel.ClientKey(key); isSpentKey {
		key, s.overrideKey = holder, n.digest(rule, holder)
	}
	s.exception = exception.Find(rule, key)
	return s
}

// receiptAccount returns the part of a receipt that identifies the buckets and the rule of s.
func (n *Node) receiptAccount(s ruleAndKey) opaque.Account {
	return opaque.Account{Issuer: n, Rule: s.rule, Digest: [2]uint64{s.digest.Hi, s.digest.Lo}, Exception: s.exception}
}

func ruleAndKeyOf(a opaque.Account) ruleAndKey {
	digest := store.Digest{Hi: a.Digest[0], Lo: a.Digest[1]}
	return ruleAndKey{a.Rule.(*bucket.Rule), digest, digest, a.Exception.(*exception.Exception)}
}

// resolvedRule is the rule that applies to one key, after overrides and exceptions.
type resolvedRule struct {
	rule  *bucket.Rule
	terms inforce.Terms
}

// resolve applies the current overrides and the exception of s to its rule.
func (n *Node) resolve(s ruleAndKey) resolvedRule {
	rule, terms := n.resolver.Resolve(s.rule, s.overrideKey, s.exception)
	return resolvedRule{rule, terms}
}

func (r resolvedRule) pathIfOff() bucket.Path {
	if r.terms.IsExempt {
		return bucket.PathExempt
	}
	return bucket.PathOff
}

// blockedFor returns how much longer an override blocks the key, or 0.
func (n *Node) blockedFor(r resolvedRule) time.Duration {
	if r.terms.BlockedUntil == 0 {
		return 0
	}
	return max(0, time.Unix(0, r.terms.BlockedUntil).Sub(n.clock.Wall()))
}

// overridesChanged publishes a new list of active overrides, and schedules a snapshot.
func (n *Node) overridesChanged(all []*pb.Override) {
	active := make([]inforce.Override, len(all))
	for i, o := range all {
		active[i] = inforce.Override{Rule: string(o.Rule), Key: decodeDigest(o.Key), Change: changeOf(o), Blocks: o.Block, Until: o.Until}
	}
	n.resolver.SetOverrides(active)
	if n.snapshots != nil {
		n.snapshots.Wake()
	}
}
