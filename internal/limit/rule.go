package limit

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"unique"

	"github.com/shoal-dev/shoal/internal/wire"
)

// MaxParts is the largest number of limits and penalties in a rule.
const MaxParts = 8

// Rule holds what the owner of a key needs to know about a rule: IDs and parameters, but no names.
// It is immutable.
type Rule struct {
	Parts         []Part // the limits, then the penalties
	Penalties     int    // the number of penalties at the end of Parts
	IsLowPriority bool   // requests must leave Part.Reserved tokens for other requests
	IsLeaky       bool   // some limit delays the requests that it allows
	Encoded       string // wire form, read by DecodeRule; equal for equivalent rules
	// Slack is the number of tokens of a key that all requesters together may admit before the owner
	// knows. The owner doesn't need it, so it isn't encoded. Set it before the rule is used.
	Slack int64

	lastShare atomic.Pointer[cachedShare]
}

// cachedShare is the last result of Rule.Share.
type cachedShare struct {
	replicas int
	rule     *Rule
}

// NewRule builds a rule of 1 to MaxParts parts, with penalties at the end. Each part needs an ID
// and a Spec; NewRule adds the Algorithm.
func NewRule(parts []Part, penalties int) (*Rule, error) {
	limits := len(parts) - penalties
	if len(parts) > MaxParts || limits < 1 || penalties < 0 {
		return nil, fmt.Errorf("limit: a rule can't have %d limits and %d penalties", limits, penalties)
	}
	r := &Rule{Parts: slices.Clone(parts), Penalties: penalties}
	encoded := wire.Codec{B: make([]byte, 0, 32*len(parts))}
	wire.Header(&encoded)
	for i := range r.Parts {
		p := &r.Parts[i]
		algorithm, err := New(p.Spec)
		if err != nil {
			return nil, err
		}
		p.Algorithm = algorithm
		isPenalty := i >= limits
		switch {
		case slices.ContainsFunc(r.Parts[:i], func(other Part) bool { return other.ID == p.ID }):
			return nil, fmt.Errorf("limit: two parts of a rule have the ID %#x", p.ID)
		case p.Spec.Kind == Concurrent && len(parts) > 1:
			return nil, errors.New("limit: a Concurrent limit must be alone in its rule")
		case p.Reserved < 0 || p.Reserved > p.Spec.Burst, p.Reserved > 0 && isPenalty:
			return nil, fmt.Errorf("limit: a request can't leave %d of %d tokens", p.Reserved, p.Spec.Burst)
		case p.Spec.Count == 0 && isPenalty:
			return nil, errors.New("limit: a penalty of 0 tokens would deny every request")
		}
		p.spec = unique.Make(p.Spec)
		r.IsLowPriority = r.IsLowPriority || p.Reserved > 0
		r.IsLeaky = r.IsLeaky || p.DelaysRequests()
		p.encodeOrDecode(&encoded, &isPenalty)
	}
	r.Encoded = string(encoded.B)
	return r, nil
}

// AllowsDebt reports whether every limit of the rule can be charged more tokens than it has. A sliding
// log can't, because it has no room for them. Penalties are ignored, because a request's cost isn't
// charged to them.
func (r *Rule) AllowsDebt() bool {
	return !slices.ContainsFunc(r.Parts[:len(r.Parts)-r.Penalties], func(p Part) bool { return p.KeepsLog() })
}

// Share returns the rule for one replica if all replicas decide alone. Each replica gets an equal
// share of the rate and of the burst, but at least one token. Share caches the last result, and is
// safe for concurrent use.
func (r *Rule) Share(replicas int) *Rule {
	if replicas <= 1 {
		return r
	}
	if last := r.lastShare.Load(); last != nil && last.replicas == replicas {
		return last.rule
	}
	parts := slices.Clone(r.Parts)
	for i := range parts {
		parts[i].Spec = parts[i].Spec.share(int64(replicas))
		parts[i].Reserved /= int64(replicas)
	}
	rule, err := NewRule(parts, r.Penalties)
	if err != nil {
		return r // a time zone file became unreadable after r was built
	}
	r.lastShare.Store(&cachedShare{replicas, rule})
	return rule
}
