package envoyrls_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	tometadata "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	filter "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ratelimit/v3"
	setmetadata "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/set_metadata/v3"
	manager "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// envoy makes the calls that Envoy makes under a configuration. It follows
// source/extensions/filters/http/ratelimit in envoyproxy/envoy.
type envoy struct {
	*testing.T
	service *envoyrls.Service
	filters []*manager.HttpFilter
	route   *route.Route
}

// stream is one request of a client.
type stream struct {
	cost    uint64 // what the application reports
	hangsUp bool   // the client leaves before the response

	metadata   map[string]uint64 // by the format string that reads the value
	hitsAddend uint32            // the filter state envoy.ratelimit.hits_addend
}

func (s *stream) setMetadata(namespace, key string, value uint64) {
	s.metadata[fmt.Sprintf("%%DYNAMIC_METADATA(%s:%s)%%", namespace, key)] = value
}

// serve passes a request through the filters, and returns the service's response before it.
func (e envoy) serve(s stream) *rls.RateLimitResponse {
	s.metadata = map[string]uint64{}
	var response *rls.RateLimitResponse
	for _, f := range e.filters {
		config, err := f.GetTypedConfig().UnmarshalNew()
		setup.Must(e.T, err)
		switch config := config.(type) {
		case *filter.RateLimit:
			response = e.ask(config, &s, false)
			defer e.ask(config, &s, true) // also after a refusal
			if isRefusal(response) {
				return response
			}
		case *setmetadata.Config:
			for _, m := range config.Metadata {
				for key, value := range m.Value.Fields {
					s.setMetadata(m.MetadataNamespace, key, uint64(value.GetNumberValue()))
				}
			}
		case *tometadata.Config:
			if target := config.ResponseRules[0].OnHeaderPresent; !s.hangsUp {
				defer s.setMetadata(target.MetadataNamespace, target.Key, s.cost)
			}
		}
	}
	if !e.hasPerRouteConfig() {
		s.hitsAddend = uint32(s.cost)
	}
	return response
}

func (e envoy) hasPerRouteConfig() bool { return len(e.route.TypedPerFilterConfig) > 0 }

// rateLimits returns the only list of rate limits that Envoy uses.
func (e envoy) rateLimits(config *filter.RateLimit) []*route.RateLimit {
	if e.hasPerRouteConfig() {
		var perRoute filter.RateLimitPerRoute
		setup.Must(e.T, e.route.TypedPerFilterConfig["envoy.filters.http.ratelimit"].UnmarshalTo(&perRoute))
		return perRoute.RateLimits
	}
	if len(config.RateLimits) > 0 {
		return config.RateLimits
	}
	return e.route.GetRoute().RateLimits
}

// ask calls the service before a request or after it, unless there is no descriptor.
func (e envoy) ask(config *filter.RateLimit, s *stream, isDone bool) *rls.RateLimitResponse {
	r := &rls.RateLimitRequest{Domain: config.Domain, HitsAddend: s.hitsAddend}
	for _, limit := range e.rateLimits(config) {
		if limit.ApplyOnStreamDone != isDone {
			continue
		}
		if d, ok := s.descriptor(limit); ok {
			r.Descriptors = append(r.Descriptors, d)
		}
	}
	if len(r.Descriptors) == 0 {
		return nil
	}
	response, err := e.service.ShouldRateLimit(e.Context(), r)
	setup.Must(e.T, err)
	return response
}

// descriptor returns the descriptor for a rate limit. There is none if its cost is missing.
func (s *stream) descriptor(limit *route.RateLimit) (*common.RateLimitDescriptor, bool) {
	d := &common.RateLimitDescriptor{HitsAddend: limit.GetHitsAddend().GetNumber()}
	if format := limit.GetHitsAddend().GetFormat(); format != "" {
		cost, ok := s.metadata[format]
		if !ok {
			return nil, false
		}
		d.HitsAddend = wrapperspb.UInt64(cost)
	}
	for _, action := range limit.Actions {
		entry := new(common.RateLimitDescriptor_Entry)
		switch action := action.ActionSpecifier.(type) {
		case *route.RateLimit_Action_RemoteAddress_:
			entry.Key, entry.Value = "remote_address", "192.0.2.1"
		case *route.RateLimit_Action_RequestHeaders_:
			entry.Key, entry.Value = action.RequestHeaders.DescriptorKey, "acme"
		case *route.RateLimit_Action_GenericKey_:
			entry.Key, entry.Value = action.GenericKey.DescriptorKey, action.GenericKey.DescriptorValue
		}
		d.Entries = append(d.Entries, entry)
	}
	return d, true
}

func isRefusal(r *rls.RateLimitResponse) bool {
	return r.GetOverallCode() == rls.RateLimitResponse_OVER_LIMIT
}

// retryAfter returns the time in the header Retry-After, or 0.
func retryAfter(r *rls.RateLimitResponse) time.Duration {
	for _, h := range r.ResponseHeadersToAdd {
		if h.Key == "retry-after" {
			seconds, _ := strconv.Atoi(h.Value)
			return time.Duration(seconds) * time.Second
		}
	}
	return 0
}

// xRateLimit returns the values of Envoy's X-RateLimit headers. They describe the first of the
// statuses with the fewest tokens.
func xRateLimit(r *rls.RateLimitResponse) string {
	var shown *rls.RateLimitResponse_DescriptorStatus
	for _, s := range r.Statuses {
		if s.CurrentLimit == nil {
			continue
		}
		if shown == nil || s.LimitRemaining < shown.LimitRemaining {
			shown = s
		}
	}
	return fmt.Sprintf("%d of %d, reset in %v",
		shown.GetLimitRemaining(), shown.GetCurrentLimit().GetRequestsPerUnit(), shown.GetDurationUntilReset().AsDuration())
}
