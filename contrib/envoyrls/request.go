package envoyrls

import (
	"context"
	"slices"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/middleware"
)

// maxHits bounds the cost of a descriptor. No limit of envoyproxy/ratelimit is as large.
const maxHits = 1 << 40

// part is one descriptor of a request with its decision.
type part struct {
	Match
	tokens   int64 // 0: no charge; negative: tokens to give back
	timing   middleware.Timing
	decision bucket.Decision
	isHidden bool  // the client learns nothing about the limit
	err      error // instead of the decision
}

func (p *part) isDecided() bool { return p.Rule != nil && p.err == nil }

// isShown reports whether the response tells the client about the limit. After a decision by slack,
// the tokens that are left are unknown. Envoy would show a missing number as 0, but it writes no
// headers for a status without a limit.
func (p *part) isShown() bool { return p.isDecided() && !p.isHidden && !p.decision.BySlack }

// over reports whether the descriptor is over its limit.
func (p *part) over() bool { return p.isDecided() && !p.decision.Allowed }

// parts returns the rule, the key and the cost for each descriptor of a request. Nothing in a
// descriptor is an error, because Envoy may have taken it from a client's headers.
func (s *Service) parts(ctx context.Context, request *rls.RateLimitRequest) ([]part, error) {
	if request.GetDomain() == "" {
		return nil, status.Error(codes.InvalidArgument, "envoyrls: no domain; set the domain in the configuration of the filter")
	}
	if len(request.Descriptors) == 0 {
		return nil, status.Error(codes.InvalidArgument, "envoyrls: no descriptors; send at least one")
	}
	source := *s.source.Load()
	s.reportRules(ctx, source)
	parts := make([]part, len(request.Descriptors))
	for i, d := range request.Descriptors {
		tokens := cost(request, d)
		parts[i] = part{Match: s.match(ctx, source, request.Domain, d), tokens: tokens, timing: s.timing(ctx, d, tokens)}
	}
	replace(parts)
	return parts, nil
}

// cost returns the cost of a descriptor in tokens.
func cost(request *rls.RateLimitRequest, d *common.RateLimitDescriptor) int64 {
	tokens := max(1, int64(request.HitsAddend))
	if own := d.GetHitsAddend(); own != nil {
		tokens = int64(min(own.Value, maxHits))
	}
	if d.GetIsNegativeHits() {
		return -tokens
	}
	return tokens
}

// timing says when the cost of a descriptor arises. The protocol doesn't tell whether Envoy asks
// before a request or reports after it. But only a descriptor's own hits_addend can be taken from
// the response.
func (s *Service) timing(ctx context.Context, d *common.RateLimitDescriptor, tokens int64) middleware.Timing {
	isReported := d.GetHitsAddend() != nil && !s.isKnownInAdvance(ctx, d)
	switch {
	case tokens == 0:
		return middleware.Later
	case tokens < 0, tokens > 1 && isReported:
		return middleware.Incurred
	}
	return middleware.InAdvance
}

// isKnownInAdvance reports whether a descriptor marks its cost as known before the request.
func (s *Service) isKnownInAdvance(ctx context.Context, d *common.RateLimitDescriptor) bool {
	for _, e := range d.GetEntries() {
		if e.GetKey() != costKey {
			continue
		}
		if e.GetValue() == inAdvance {
			return true
		}
		s.shared.WarnOnce(ctx, "the entry "+costKey+" has an unknown value and is ignored; use "+inAdvance, "")
	}
	return false
}

// match returns the rule for a valid limit in the descriptor, or else the rule of the source.
func (s *Service) match(ctx context.Context, source Source, domain string, d *common.RateLimitDescriptor) Match {
	m, known := source.Find(domain, d.GetEntries())
	if !known {
		s.reportDomain(ctx, domain)
		return m
	}
	entries := d.GetEntries()
	if !m.isOfConfig {
		entries = withoutMarkers(entries)
	}
	if rule := s.ownRule(domain, entries, d.GetLimit(), m); rule != nil {
		return Match{Rule: rule, Key: keyOfAll(entries, m.isOfConfig), isOfConfig: m.isOfConfig}
	}
	if m.Rule == nil && !m.Unlimited {
		s.reportDescriptor(ctx, domain, d)
	}
	if m.lacksPlan {
		s.shared.WarnOnce(ctx, "a descriptor has an unknown plan, so the rule itself applies; add the plan", m.Rule.Name())
	}
	return m
}

// ownRule returns the rule for the limit in a descriptor, or nil if there is no valid one. It takes
// the place of m.
func (s *Service) ownRule(domain string, entries []*common.RateLimitDescriptor_Entry, own *common.RateLimitDescriptor_RateLimitOverride, m Match) *bucket.Rule {
	if own == nil {
		return nil
	}
	u, ok := unitOf(own.Unit.String())
	if !ok {
		return nil
	}
	// The unit is a part of the name, so limits with different units have different buckets.
	name := ruleName(nameOfKeys(domain, entries) + "#" + strings.ToLower(u.name))
	rule, _ := bucket.NewRule(name, []bucket.Limit{window(int64(own.RequestsPerUnit), u.per)}, s.optionsInPlaceOf(m)...) // New has checked the options
	return rule
}

// optionsInPlaceOf returns the options for a limit that replaces a match. Under a rules file, the
// limit keeps the mode shadow or off of the matching rule.
func (s *Service) optionsInPlaceOf(m Match) []bucket.RuleOption {
	if m.Rule == nil || m.isOfConfig {
		return s.options.Override
	}
	mode := s.shared.InForce(m.Rule, m.Key).Mode()
	if mode == bucket.Enforce {
		return s.options.Override
	}
	return append(slices.Clip(s.options.Override), bucket.WithMode(mode))
}

// keyOfAll returns the key for all values of a descriptor.
func keyOfAll(entries []*common.RateLimitDescriptor_Entry, asTheyAre bool) string {
	values := make([]string, len(entries))
	for i, e := range entries {
		values[i] = e.GetValue()
		if !asTheyAre {
			values[i] = keyOfValue(canonical(e.GetKey(), e.GetValue()))
		}
	}
	return joinKey(values)
}

// replace removes the matches that other matches replace.
func replace(parts []part) {
	var replaced []string
	for i := range parts {
		replaced = append(replaced, parts[i].Replaces...)
	}
	for i := range parts {
		if p := &parts[i]; p.Name != "" && p.Rule != nil && slices.Contains(replaced, p.Name) {
			p.Match = Match{isOfConfig: p.isOfConfig}
		}
	}
}
