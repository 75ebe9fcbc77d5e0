package envoyrls_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// Each descriptor is decided, whatever the others are.
func TestEachDescriptorIsDecided(t *testing.T) {
	s := service(t, newNode(t), config(t, `
domain: edge
descriptors:
  - {key: none, rate_limit: {unit: day, requests_per_unit: 0}}
  - {key: plenty, rate_limit: {unit: day, requests_per_unit: 9}}
  - {key: quota, quota_mode: true, rate_limit: {unit: day, requests_per_unit: 0}}
  - {key: free, quota_mode: true, rate_limit: {unlimited: true}}
  - {key: path, value: /a/*/b/*, rate_limit: {unlimited: true}}
  - {key: path, rate_limit: {unit: day, requests_per_unit: 0}}
`), envoyrls.Options{})
	for _, descriptors := range []string{strings.Repeat("other=1,", 600) + "none=1", "free=1, quota=1", "path=/a/x/c/y"} {
		response, err := s.ShouldRateLimit(t.Context(), request("edge", descriptors))
		if response.GetOverallCode() != rls.RateLimitResponse_OVER_LIMIT {
			t.Errorf("ShouldRateLimit(%.30s) = %v, %v; want OVER_LIMIT", descriptors, response.GetOverallCode(), err)
		}
	}
	response, err := s.ShouldRateLimit(t.Context(), request("edge", strings.Repeat("other=1,", 600)+"plenty=1"))
	if response.GetOverallCode() != rls.RateLimitResponse_OK {
		t.Errorf("a late descriptor within its limit: %v, %v", response.GetOverallCode(), err)
	}
}

// Overrides with different units are different limits, and no key, however long or odd, escapes
// them.
func TestBucketsOfOverrides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service(t, newNode(t), ruleSource(t, "rules: {edge/other: 9/day}"), envoyrls.Options{})
		for _, key := range []string{"user", strings.Repeat("ä", 200), "x" + strings.Repeat("ä", 200), "\xff\x00"} {
			for _, c := range []struct {
				unit typev3.RateLimitUnit
				want string
			}{{typev3.RateLimitUnit_DAY, "OK: OK 0"}, {typev3.RateLimitUnit_HOUR, "OK: OK 0"}, {typev3.RateLimitUnit_DAY, "OVER_LIMIT: OVER_LIMIT 0"}} {
				r := request("edge", key+"=ann")
				r.Descriptors[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 1, Unit: c.unit}
				expect(t, s, r, c.want)
			}
		}
	})
}

func TestRulesFollowTheFile(t *testing.T) {
	set := new(rules.Set)
	s := service(t, newNode(t), envoyrls.Rules(func() *rules.Set { return set }), envoyrls.Options{})
	for _, c := range []struct{ file, want string }{
		{"rules: {edge/other: 0/day}", "OK: OK"},
		{"rules: {edge/user: 0/day}", "OVER_LIMIT: OVER_LIMIT 0"},
	} {
		var err error
		set, err = rules.Parse("rules.yaml", []byte(c.file))
		setup.Must(t, err)
		expect(t, s, request("edge", "user=ann"), c.want)
	}
}

// registrar keeps the handler that Register gives it.
type registrar struct{ handle grpc.MethodHandler }

func (r *registrar) RegisterService(d *grpc.ServiceDesc, _ any) { r.handle = d.Methods[0].Handler }

// The service decodes descriptors itself, and gRPC doesn't recover from a panic.
func TestDescriptorThatIsCutShort(t *testing.T) {
	s, r := service(t, newNode(t), ruleSource(t, "rules: {edge/user: 9/day}"), envoyrls.Options{}), new(registrar)
	envoyrls.Register(r, s)
	for _, message := range []string{"\x12\x02\x0a\x05", "\x12\x04\x0a\x02\x12\x05"} { // in an entry, and in a value
		read := func(m any) error { return proto.Unmarshal([]byte("\x0a\x04edge"+message), m.(proto.Message)) }
		if _, err := r.handle(s, t.Context(), read, nil); status.Code(err) != codes.InvalidArgument {
			t.Errorf("handle(%q) = %v, want InvalidArgument", message, err)
		}
	}
}

// Envoy would show the unknown number of tokens as 0.
func TestSlackShowsNoLimit(t *testing.T) {
	s := service(t, bySlack{newNode(t)}, ruleSource(t, "rules: {edge/user: 100/day; slack 10}"), envoyrls.Options{})
	expect(t, s, request("edge", "user=ann"), "OK: OK")
}

type bySlack struct{ bucket.Limiter }

func (bySlack) Take(_ context.Context, rule *bucket.Rule, _ string, _ int64) (bucket.Decision, error) {
	return bucket.Decision{Allowed: true, BySlack: true, Limit: rule.Limits()[0]}, nil
}
