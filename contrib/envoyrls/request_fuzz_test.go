package envoyrls_test

import (
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// FuzzRequest sends any request of a proxy. The request is invalid, or each descriptor gets a
// status.
func FuzzRequest(f *testing.F) {
	const text = "{domain: d, descriptors: [{key: a, rate_limit: {unit: hour, requests_per_unit: 2}, descriptors: [{key: b, value: 'x*'}]}]}"
	seed := request("d", "a=1, a=2 b=xy, a=1")
	seed.Descriptors[1].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 5, Unit: 1}
	seed.Descriptors[2].HitsAddend, seed.Descriptors[2].IsNegativeHits = wrapperspb.UInt64(3), true
	b, err := proto.Marshal(seed)
	setup.Must(f, err)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		r := new(rls.RateLimitRequest)
		if proto.Unmarshal(b, r) != nil {
			return
		}
		node := newNode(t)
		response, err := service(t, node, config(t, text), envoyrls.Options{}).ShouldRateLimit(t.Context(), r)
		if status.Code(err) == codes.InvalidArgument {
			return
		}
		setup.Must(t, err)
		if _, err := proto.Marshal(response); err != nil || len(response.Statuses) != len(r.Descriptors) || node.Metrics().Panics > 0 {
			t.Errorf("ShouldRateLimit(%v) = %v (Marshal error %v), want a valid response with a status per descriptor, and no panic", r, response, err)
		}
	})
}
