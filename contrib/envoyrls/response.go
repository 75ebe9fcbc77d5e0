package envoyrls

import (
	"cmp"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/ratelimitfields"
)

func (s *Service) response(request *rls.RateLimitRequest, descriptors []descriptorState, over bool) *rls.RateLimitResponse {
	response := &rls.RateLimitResponse{OverallCode: rls.RateLimitResponse_OK}
	if over {
		response.OverallCode = rls.RateLimitResponse_OVER_LIMIT
	}
	strictest := strictestDescriptor(descriptors, over)
	followsRules := !followsEnvoyRatelimit(descriptors)
	response.Statuses = make([]*rls.RateLimitResponse_DescriptorStatus, len(descriptors))
	for i := range descriptors {
		status := descriptors[i].status()
		// Envoy's X-RateLimit headers show the first of the limits with the fewest tokens. If a limit per
		// second and one per day both have 0 left, Envoy could tell the client to retry in a second. So of
		// the limits with 0 left, report only the strictest.
		if followsRules && status.LimitRemaining == 0 && &descriptors[i] != strictest {
			status.CurrentLimit = nil
		}
		response.Statuses[i] = status
	}
	if strictest != nil {
		response.ResponseHeadersToAdd = s.headers(strictest, over && followsRules)
	}
	if s.options.Metadata {
		response.DynamicMetadata = metadata(request, descriptors)
	}
	return response
}

// status returns the response to one descriptor.
func (desc *descriptorState) status() *rls.RateLimitResponse_DescriptorStatus {
	s := &rls.RateLimitResponse_DescriptorStatus{Code: rls.RateLimitResponse_OK}
	switch {
	case desc.Unlimited:
		s.LimitRemaining = math.MaxUint32
		return s
	case !desc.isDecided():
		return s
	case desc.isOverLimit():
		s.Code = rls.RateLimitResponse_OVER_LIMIT
	}
	d := &desc.decision
	if !desc.isLimitShown() {
		return s
	}
	s.CurrentLimit = &rls.RateLimitResponse_RateLimit{
		Name:            cmp.Or(desc.Name, d.Limit.Name),
		RequestsPerUnit: uint32(min(d.Limit.Count, math.MaxUint32)),
		Unit:            unitCode(d.Limit.Per),
	}
	s.LimitRemaining = uint32(min(remaining(d), math.MaxUint32))
	s.DurationUntilReset = durationpb.New(time.Duration(secondsUntilReset(d)) * time.Second)
	return s
}

// remaining returns the tokens to report. As in envoyproxy/ratelimit, a denial has none, even if a
// smaller cost would pass. Envoy's headers show the limit with the fewest tokens, so with the true number
// they could show another limit than the one that has denied the request.
func remaining(d *bucket.Decision) int64 {
	if !d.Allowed {
		return 0
	}
	return d.Remaining
}

// secondsUntilReset returns the seconds until the denied request can pass, or else until the bucket
// is full. The result is rounded up, because Envoy ignores fractions of a second.
func secondsUntilReset(d *bucket.Decision) int64 {
	t := d.ResetAfter
	switch {
	case d.RetryAfter != 0 && d.RetryAfter != bucket.Never:
		t = d.RetryAfter
	case d.Limit.Count == 0: // ResetAfter is 0 under a limit of 0, and would invite a retry at once
		t = untilWindowEnds(d.Limit)
	}
	return ratelimitfields.RoundUp(t, time.Second)
}

// untilWindowEnds returns the time until the end of the window that a request made now would fall
// into.
func untilWindowEnds(l bucket.Limit) time.Duration {
	window, err := limit.New(limit.Spec{
		Kind: limit.FixedWindow, Count: 1, Burst: 1, Per: int64(l.Per),
		Aligned: l.Aligned, Calendar: l.Calendar, FirstDay: uint8(l.FirstDay), Zone: l.Zone,
	})
	if err != nil { // the period is too long for a window
		return l.Per
	}
	now := limit.Time{Wall: time.Now().UnixNano()}
	return time.Duration(window.TimeUntilUsage(window.Charge(limit.State{}, 1, now), 0, now))
}

// strictestDescriptor returns the descriptor with the longest RetryAfter, or for an allowed request
// the descriptor with the fewest tokens left. It returns nil if no descriptor shows its limit.
func strictestDescriptor(descriptors []descriptorState, over bool) *descriptorState {
	var best *descriptorState
	for i := range descriptors {
		desc := &descriptors[i]
		if !desc.isLimitShown() || desc.isOverLimit() != over {
			continue
		}
		if best == nil || desc.report().IsNearerToDenial(best.report()) {
			best = desc
		}
	}
	return best
}

// headers returns the response headers that describe desc.
func (s *Service) headers(desc *descriptorState, needsRetryAfter bool) []*core.HeaderValue {
	fields := http.Header{}
	if needsRetryAfter {
		setRetryAfter(fields, &desc.decision)
	}
	if s.options.Headers != nil {
		s.options.Headers(fields, desc.Rule, desc.decision)
	}
	var values []*core.HeaderValue
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		for _, value := range fields[name] {
			values = append(values, &core.HeaderValue{Key: strings.ToLower(name), Value: toValidUTF8(value)})
		}
	}
	return values
}

// setRetryAfter sets the Retry-After header for a denial, unless waiting would not help.
func setRetryAfter(h http.Header, d *bucket.Decision) {
	if wait, known := ratelimitfields.RetryAfter(d); known {
		h.Set("Retry-After", strconv.FormatInt(ratelimitfields.RoundUp(wait, time.Second), 10))
	}
}

func (desc *descriptorState) report() middleware.Report {
	return middleware.Report{Rule: desc.Rule, Key: backchannel.EscapeKey(desc.Key), Decision: &desc.decision}
}

// reportOf returns the decision that the request's trace span shows: the one nearest to a denial. over and
// err are the results of decideAll. Unlike the response, the span also shows rules that aren't enforced.
func reportOf(descriptors []descriptorState, over bool, err error) (nearest middleware.Report) {
	if err != nil {
		return nearest
	}
	for i := range descriptors {
		desc := &descriptors[i]
		if !desc.isDecided() || desc.isOverLimit() != over {
			continue
		}
		if r := desc.report(); nearest.Decision == nil || r.IsNearerToDenial(nearest) {
			nearest = r
		}
	}
	return nearest
}

// toValidUTF8 replaces invalid UTF-8, which would make encoding the response fail.
func toValidUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// RateLimitHeaders can be used as Options.Headers. It sets RateLimit-Limit, RateLimit-Remaining,
// and RateLimit-Reset in seconds (draft-ietf-httpapi-ratelimit-headers-03), as envoyproxy/ratelimit
// does if its custom headers are enabled.
func RateLimitHeaders(h http.Header, _ *bucket.Rule, d bucket.Decision) {
	h.Set("RateLimit-Limit", strconv.FormatInt(d.Limit.Count, 10))
	h.Set("RateLimit-Remaining", strconv.FormatInt(remaining(&d), 10))
	h.Set("RateLimit-Reset", strconv.FormatInt(secondsUntilReset(&d), 10))
}
