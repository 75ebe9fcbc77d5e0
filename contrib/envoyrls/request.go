package envoyrls

import (
	"slices"
	"strings"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/bucket"
)

// maxHits bounds the cost of a descriptor. No limit of envoyproxy/ratelimit is as large.
const maxHits = 1 << 40

// part is one descriptor of a request with its decision.
type part struct {
	Match
	tokens   int64 // 0: no charge; negative: tokens to give back
	decision bucket.Decision
	err      error // instead of the decision
}

func (p *part) isDecided() bool { return p.Rule != nil && p.err == nil }

// over reports whether the descriptor is over its limit.
func (p *part) over() bool { return p.isDecided() && !p.decision.Allowed }

// parts returns the rule, the key and the cost for each descriptor of a request. Nothing in a descriptor
// is an error, because Envoy may have taken it from a client's headers.
func (s *Service) parts(request *rls.RateLimitRequest) ([]part, error) {
	if request.GetDomain() == "" {
		return nil, status.Error(codes.InvalidArgument, "envoyrls: no domain; set the domain in the configuration of the filter")
	}
	if len(request.Descriptors) == 0 {
		return nil, status.Error(codes.InvalidArgument, "envoyrls: no descriptors; give at least one")
	}
	source := *s.source.Load()
	parts := make([]part, len(request.Descriptors))
	for i, d := range request.Descriptors {
		parts[i] = part{Match: s.match(source, request.Domain, d), tokens: cost(request, d)}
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

// match returns the rule for a valid limit in the descriptor, or else the rule of the source.
func (s *Service) match(source Source, domain string, d *common.RateLimitDescriptor) Match {
	m, known := source.Find(domain, d.GetEntries())
	if d.GetLimit() == nil || !known {
		return m
	}
	u, ok := unitOf(d.Limit.Unit.String())
	if !ok {
		return m
	}
	path, values := []string{escape(domain)}, make([]string, len(d.Entries))
	for i, e := range d.Entries {
		path = append(path, escape(e.GetKey()))
		values[i] = e.GetValue()
	}
	// The unit is a part of the name, so limits with different units have different buckets.
	name := bounded(strings.Join(path, "/") + "#" + strings.ToLower(u.name))
	rule, err := bucket.NewRule(name, []bucket.Limit{window(int64(d.Limit.RequestsPerUnit), u.per)}, s.options.Override...)
	if err != nil {
		return m
	}
	return Match{Rule: rule, Key: joinKey(values)}
}

// replace removes the matches that other matches replace.
func replace(parts []part) {
	var replaced []string
	for i := range parts {
		replaced = append(replaced, parts[i].Replaces...)
	}
	for i := range parts {
		if p := &parts[i]; p.Name != "" && p.Rule != nil && slices.Contains(replaced, p.Name) {
			p.Match = Match{}
		}
	}
}
