package envoyrls

import (
	"context"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/shoal-dev/shoal/internal/middleware"
)

// maxHits bounds the cost of a descriptor. It exceeds every limit that envoyproxy/ratelimit allows.
const maxHits = 1 << 40

// A costMark is the value of the descriptor entry shoal_cost, which an operator can add in Envoy's
// configuration. It says whether Envoy asks before it serves a request, or reports the cost afterwards. The
// protocol itself doesn't tell the two apart.
type costMark string

const (
	unmarked   costMark = ""
	inAdvance  costMark = "in_advance"
	afterwards costMark = "afterwards"
)

// costMarkOf returns the first valid mark of a descriptor.
func (s *Service) costMarkOf(ctx context.Context, d *common.RateLimitDescriptor) costMark {
	for _, e := range d.GetEntries() {
		if e.GetKey() != costKey {
			continue
		}
		if mark := costMark(e.GetValue()); mark == inAdvance || mark == afterwards {
			return mark
		}
		s.middleware.WarnOnce(ctx, "the entry "+costKey+" has an unknown value and is ignored; use in_advance or afterwards", "")
	}
	return unmarked
}

// cost returns the cost of a descriptor in tokens, and when it is incurred. A refund is negative.
func cost(request *rls.RateLimitRequest, d *common.RateLimitDescriptor, mark costMark) (int64, middleware.CostTiming) {
	tokens := hits(request, d, mark)
	// Without a mark, guess: a hits_addend above 1 in the descriptor itself is usually a cost that Envoy
	// reports after the response, whereas the hits_addend of the whole request is known in advance.
	looksReported := mark == unmarked && d.GetHitsAddend() != nil && tokens > 1
	switch {
	case d.GetIsNegativeHits() && tokens > 0:
		return -tokens, middleware.Incurred
	case mark == afterwards, looksReported:
		return tokens, middleware.Incurred
	case tokens == 0:
		return 0, middleware.KnownLater
	}
	return tokens, middleware.InAdvance
}

// hits returns the hits_addend that applies to a descriptor: its own, or else that of the request.
func hits(request *rls.RateLimitRequest, d *common.RateLimitDescriptor, mark costMark) int64 {
	if own := d.GetHitsAddend(); own != nil {
		return int64(min(own.Value, maxHits))
	}
	if mark == afterwards {
		// Envoy sends a report even for a request that it has refused, and that report has no hits_addend. If
		// it cost the default of 1, a denied client that keeps trying would build up a debt.
		return int64(request.HitsAddend)
	}
	return max(1, int64(request.HitsAddend))
}
