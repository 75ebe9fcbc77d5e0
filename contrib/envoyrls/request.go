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

// descriptorState holds the rule, key, cost and decision for one descriptor of a request.
type descriptorState struct {
	Match
	tokens        int64 // cost of the descriptor; negative for a refund
	timing        middleware.CostTiming
	decision      bucket.Decision
	isLimitHidden bool  // the response omits the limit, as in shadow mode
	err           error // if non-nil, decision is invalid
}

func (desc *descriptorState) isDecided() bool { return desc.Rule != nil && desc.err == nil }

// isLimitShown reports whether the response includes the descriptor's limit. The limit is omitted if this
// replica has admitted the request without asking the key's owner (see bucket.WithSlack). The remaining
// tokens are then unknown, and Envoy's headers would show them as 0.
func (desc *descriptorState) isLimitShown() bool {
	return desc.isDecided() && !desc.isLimitHidden && !desc.decision.BySlack
}

// isOverLimit reports whether the descriptor is over its limit.
func (desc *descriptorState) isOverLimit() bool { return desc.isDecided() && !desc.decision.Allowed }

// resolveDescriptors returns the rule, key and cost for each descriptor of a request. A descriptor's
// content never causes an error, because it may come from a client's headers.
func (s *Service) resolveDescriptors(ctx context.Context, request *rls.RateLimitRequest) ([]descriptorState, error) {
	if request.GetDomain() == "" {
		return nil, status.Error(codes.InvalidArgument, "envoyrls: no domain; set the domain in the configuration of the filter")
	}
	if len(request.Descriptors) == 0 {
		return nil, status.Error(codes.InvalidArgument, "envoyrls: no descriptors; send at least one")
	}
	source := *s.source.Load()
	s.logRuleProblems(ctx, source)
	descriptors := make([]descriptorState, len(request.Descriptors))
	for i, d := range request.Descriptors {
		tokens, timing := cost(request, d, s.costMarkOf(ctx, d))
		descriptors[i] = descriptorState{Match: s.match(ctx, source, request.Domain, d), tokens: tokens, timing: timing}
	}
	dropReplaced(descriptors)
	return descriptors, nil
}

// match returns the rule and key for a descriptor. A valid limit in the descriptor itself takes
// precedence over the source's rule.
func (s *Service) match(ctx context.Context, source Source, domain string, d *common.RateLimitDescriptor) Match {
	m, known := source.Find(domain, d.GetEntries())
	if !known {
		s.recordUnknownDomain(ctx, domain)
		return m
	}
	entries := d.GetEntries()
	if !m.fromConfig {
		entries = withoutOptionEntries(entries)
	}
	if rule := s.inlineRule(domain, entries, d.GetLimit(), m); rule != nil {
		return Match{Rule: rule, Key: keyOfEntries(entries, m.fromConfig), fromConfig: m.fromConfig}
	}
	if m.Rule == nil && !m.Unlimited {
		s.recordUnmatched(ctx, domain, d)
	}
	if m.hasUnknownPlan {
		s.middleware.WarnOnce(ctx, "a descriptor has an unknown plan, so the rule itself applies; add the plan", m.Rule.Name())
	}
	return m
}

// inlineRule builds a rule from the limit that a descriptor carries, to replace the match m. It
// returns nil if that limit is missing or invalid.
func (s *Service) inlineRule(domain string, entries []*common.RateLimitDescriptor_Entry, own *common.RateLimitDescriptor_RateLimitOverride, m Match) *bucket.Rule {
	if own == nil {
		return nil
	}
	u, ok := unitOf(own.Unit.String())
	if !ok {
		return nil
	}
	// The unit is a part of the name, as in edge/tenant#minute, so limits with different units have different
	// buckets.
	name := ruleName(ruleNameForKeys(domain, entries) + "#" + strings.ToLower(u.name))
	rule, _ := bucket.NewRule(name, []bucket.Limit{alignedWindow(int64(own.RequestsPerUnit), u.per)}, s.inlineRuleOptions(m)...) // New validated the options
	return rule
}

// inlineRuleOptions returns the options for a descriptor's own limit, which replaces m. The limit
// inherits the modes shadow and off from a Config as a whole, or from m's rule in a rules file.
func (s *Service) inlineRuleOptions(m Match) []bucket.RuleOption {
	mode := bucket.Enforce
	switch {
	case m.fromConfig:
		mode = m.configMode
	case m.Rule != nil:
		mode = s.middleware.InForce(m.Rule, m.Key).Mode()
	}
	if mode == bucket.Enforce {
		return s.options.Override
	}
	return append(slices.Clip(s.options.Override), bucket.WithMode(mode))
}

// keyOfEntries builds a limiter key from all values of a descriptor.
func keyOfEntries(entries []*common.RateLimitDescriptor_Entry, verbatim bool) string {
	values := make([]string, len(entries))
	for i, e := range entries {
		values[i] = e.GetValue()
		if !verbatim {
			values[i] = keyOfValue(canonicalValue(e.GetKey(), e.GetValue()))
		}
	}
	return joinKey(values)
}

// dropReplaced clears each match whose name is listed in another match's Replaces.
func dropReplaced(descriptors []descriptorState) {
	var replaced []string
	for i := range descriptors {
		replaced = append(replaced, descriptors[i].Replaces...)
	}
	for i := range descriptors {
		if desc := &descriptors[i]; desc.Name != "" && desc.Rule != nil && slices.Contains(replaced, desc.Name) {
			desc.Match = Match{fromConfig: desc.fromConfig}
		}
	}
}
