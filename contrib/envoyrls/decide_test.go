package envoyrls_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// step is a request and the text of the expected response.
type step struct {
	after             time.Duration
	descriptors, want string
}

const (
	denied = "OVER_LIMIT: OVER_LIMIT 0"
	noRule = "OK: OK"
)

// TestRequests has the examples of the documentation of envoyproxy/ratelimit and Envoy, and further
// cases.
func TestRequests(t *testing.T) {
	for name, c := range map[string]struct {
		config string
		steps  []step
	}{
		"values": {`{domain: d, descriptors: [
			{key: database, value: users, rate_limit: {unit: second, requests_per_unit: 2}},
			{key: database, value: default, rate_limit: {unit: second, requests_per_unit: 1}}]}`, []step{
			{0, "database=users", "OK: OK 1"}, {0, "database=users", "OK: OK 0"}, {0, "database=users", denied},
			{0, "database=default", "OK: OK 0"}, {0, "database=default", denied},
			{0, "database=orders", noRule}, {0, "table=users", noRule}, {0, "database=users x=y", noRule},
			{time.Second, "database=users", "OK: OK 1"},
		}},
		"levels": {`{domain: d, descriptors: [
			{key: message_type, value: marketing, descriptors: [{key: to_number, rate_limit: {unit: DAY, requests_per_unit: 2}}]},
			{key: to_number, rate_limit: {unit: day, requests_per_unit: 3}}]}`, []step{
			{0, "message_type=marketing to_number=1, to_number=1", "OK: OK 1, OK 2"},
			{0, "message_type=marketing to_number=1, to_number=1", "OK: OK 0, OK 1"},
			{0, "message_type=marketing to_number=1, to_number=1", "OVER_LIMIT: OVER_LIMIT 0, OK 1"},
			{0, "to_number=1", "OK: OK 0"}, // the denied request was not charged
			{0, "message_type=marketing to_number=2, to_number=1", "OVER_LIMIT: OK 2, OVER_LIMIT 0"},
			{0, "message_type=marketing to_number=2", "OK: OK 1"},
			{0, "message_type=marketing", noRule}, {0, "message_type=news to_number=1", noRule},
		}},
		"a value before the key alone, and only the first match": {`{domain: d, descriptors: [
			{key: a, rate_limit: {unit: minute, requests_per_unit: 5}, descriptors: [{key: b, rate_limit: {unit: minute, requests_per_unit: 9}}]},
			{key: a, value: banned, rate_limit: {unit: minute, requests_per_unit: 0}}]}`, []step{
			{0, "a=1", "OK: OK 4"}, {0, "a=2", "OK: OK 4"}, {0, "a=", "OK: OK 4"}, {0, "a=banned", denied},
			{0, "a=1 b=1", "OK: OK 8"}, {0, "a=2 b=1", "OK: OK 8"}, {0, "a=1 b=1", "OK: OK 7"}, {0, "a=banned b=1", noRule},
		}},
		"unlimited": {`{domain: d, descriptors: [{key: ldap, rate_limit: {unlimited: true}}]}`, []step{
			{0, "ldap=1, x=y", "OK: OK 4294967295, OK"},
		}},
		"shadow": {`{domain: d, descriptors: [{key: a, shadow_mode: yes, rate_limit: {unit: hour, requests_per_unit: 1}}]}`, []step{
			{0, "a=1", "OK: OK 0"}, {0, "a=1", "OK: OK 0"},
		}},
		"replaces": {`{domain: d, descriptors: [
			{key: k1, value: v1, descriptors: [{key: user, value: x, rate_limit: {name: specific, unit: minute, requests_per_unit: 5}}]},
			{key: k2, value: v2, descriptors: [{key: user, value: x, rate_limit: {replaces: [{name: specific}], unit: minute, requests_per_unit: 10}}]}]}`, []step{
			{0, "k1=v1 user=x", "OK: OK 4"}, {0, "k2=v2 user=x", "OK: OK 9"},
			{0, "k1=v1 user=x, k2=v2 user=x", "OK: OK, OK 8"}, {0, "k1=v1 user=x", "OK: OK 3"},
		}},
		"wildcards": {`{domain: d, descriptors: [
			{key: p, value: /api/*/act, rate_limit: {unit: minute, requests_per_unit: 3}},
			{key: p, value: "/api/*/r/*/act", rate_limit: {unit: minute, requests_per_unit: 4}},
			{key: p, value: /api/1/act, rate_limit: {unit: minute, requests_per_unit: 5}},
			{key: p, value: f/*, share_threshold: true, rate_limit: {unit: minute, requests_per_unit: 6}},
			{key: p, value: "*x*y", rate_limit: {unit: minute, requests_per_unit: 7}},
			{key: p, rate_limit: {unit: minute, requests_per_unit: 9}}]}`, []step{
			{0, "p=/api/1/act", "OK: OK 4"}, {0, "p=/api/2/act", "OK: OK 2"}, {0, "p=/api/3/act", "OK: OK 2"}, {0, "p=/api//act", "OK: OK 2"},
			{0, "p=/api/act", "OK: OK 8"}, {0, "p=/api/2/acts", "OK: OK 8"}, {0, "p=/api/v/r/1/act", "OK: OK 2"},
			{0, "p=f/a", "OK: OK 5"}, {0, "p=f/b", "OK: OK 4"}, {0, "p=f/*", "OK: OK 3"}, {0, "p=axby", "OK: OK 6"}, {0, "p=ayb", "OK: OK 8"},
			{0, "q=/api/2/act", noRule},
		}},
		"quotas": {`{domain: d, descriptors: [
			{key: service, value: one, quota_mode: true, rate_limit: {unit: minute, requests_per_unit: 1}},
			{key: service, value: two, quota_mode: true, rate_limit: {unit: minute, requests_per_unit: 2}},
			{key: all, rate_limit: {unit: minute, requests_per_unit: 3}}]}`, []step{
			{0, "service=one, service=two, all=1", "OK: OK 0, OK 1, OK 2"},
			{0, "service=one, service=two, all=1", "OK: OVER_LIMIT 0, OK 0, OK 1"},
			{0, "service=one, service=two, all=1", "OVER_LIMIT: OVER_LIMIT 0, OVER_LIMIT 0, OK 1"},
			{0, "all=1", "OK: OK 0"},
			{0, "service=one, all=1", "OVER_LIMIT: OVER_LIMIT 0, OVER_LIMIT 0"},
		}},
		"units": {`{domain: d, descriptors: [
			{key: week, rate_limit: {unit: week, requests_per_unit: 1}}, {key: month, rate_limit: {unit: Month, requests_per_unit: 1}},
			{key: year, rate_limit: {unit: year, requests_per_unit: 4294967295}}]}`, []step{
			{0, "week=1, month=1, year=1", "OK: OK 0, OK 0, OK 4294967294"},
			{0, "week=1", denied},
		}},
		"similar keys": {`{domain: d, descriptors: [
			{key: a_b, rate_limit: {unit: minute, requests_per_unit: 1}},
			{key: a, descriptors: [{key: b, rate_limit: {unit: minute, requests_per_unit: 2}}]}]}`, []step{
			{0, "a=b", noRule}, {0, "a=x/y b=z", "OK: OK 1"}, {0, "a=x b=y/z", "OK: OK 1"}, {0, "a=x%2Fy b=z", "OK: OK 1"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := service(t, newNode(t), config(t, c.config), envoyrls.Options{RefundDenied: true})
				for _, step := range c.steps {
					time.Sleep(step.after)
					expect(t, s, request("d", step.descriptors), step.want)
				}
				expect(t, s, request("another", strings.Split(c.steps[0].descriptors, ",")[0]), noRule)
			})
		})
	}
}

func TestHits(t *testing.T) {
	const text = `{domain: d, descriptors: [{key: a, rate_limit: {unit: minute, requests_per_unit: 10}}, {key: b, rate_limit: {unit: minute, requests_per_unit: 0}}]}`
	synctest.Test(t, func(t *testing.T) {
		node := newNode(t)
		for _, chargeDenied := range []bool{false, true} {
			time.Sleep(time.Minute)
			s := service(t, node, config(t, text), envoyrls.Options{RefundDenied: !chargeDenied})
			r := request("d", "a=1, a=3")
			r.HitsAddend = 3
			expect(t, s, r, "OK: OK 7, OK 7")
			r.Descriptors[1].HitsAddend = wrapperspb.UInt64(0) // no charge
			expect(t, s, r, "OK: OK 4, OK 7")
			expect(t, s, r, "OK: OK 1, OK 7")
			r = request("d", "a=1")
			r.HitsAddend = 2
			expect(t, s, r, denied) // charges the last token
			r.Descriptors[0].HitsAddend = wrapperspb.UInt64(0)
			expect(t, s, r, denied)
			left := 10
			if chargeDenied {
				left = 9
			}
			expect(t, s, request("d", "b=1, a=2"), fmt.Sprint("OVER_LIMIT: OVER_LIMIT 0, OK ", left))
			expect(t, s, request("d", "a=2"), fmt.Sprint("OK: OK ", left-1))
		}
	})
}

// Envoy asks before each request, and reports the cost after the response. The last cost is more
// than is left.
func TestCostsAfterTheResponse(t *testing.T) {
	configured := func(t *testing.T) envoyrls.Source {
		return config(t, "{domain: d, descriptors: [{key: a, rate_limit: {unit: day, requests_per_unit: 300000}}]}")
	}
	twoLimits := func(t *testing.T) envoyrls.Source {
		return ruleSource(t, "rules: {d/a: 300000/hour; 900000/day fixed}")
	}
	for _, source := range []func(*testing.T) envoyrls.Source{configured, twoLimits} {
		for _, options := range []envoyrls.Options{{}, {RefundDenied: true}} {
			for cost, want := range map[uint64]int{70_000: 5, 299_999: 2, 300_001: 1, 1 << 63: 1} {
				synctest.Test(t, func(t *testing.T) {
					s := service(t, newNode(t), source(t), options)
					passes := func(hits uint64) bool {
						r := request("d", "a=1")
						r.Descriptors[0].HitsAddend = wrapperspb.UInt64(hits)
						return strings.HasPrefix(text(s.ShouldRateLimit(t.Context(), r)), "OK")
					}
					responses := 0
					for ; responses < 100 && passes(0); responses++ {
						passes(cost)
					}
					if responses != want {
						t.Errorf("%d responses of %d hits with %+v, want %d", responses, cost, options, want)
					}
				})
			}
		}
	}
}

// Negative hits give tokens back, up to the whole limit. With RefundDenied, a denied request
// changes nothing.
func TestNegativeHits(t *testing.T) {
	const text = `{domain: d, descriptors: [{key: a, rate_limit: {unit: minute, requests_per_unit: 10}}, {key: b, rate_limit: {unit: minute, requests_per_unit: 0}}]}`
	for _, tt := range []struct {
		chargeDenied        bool
		duringDenial, after string
	}{
		{false, "OVER_LIMIT: OK 5, OVER_LIMIT 0", "OK: OK 4"},
		{true, "OVER_LIMIT: OK 7, OVER_LIMIT 0", "OK: OK 6"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := service(t, newNode(t), config(t, text), envoyrls.Options{RefundDenied: !tt.chargeDenied})
			for _, step := range []struct {
				hits        uint32
				isNegative  bool // for the first descriptor
				descriptors string
				want        string
			}{
				{10, false, "a=1", "OK: OK 0"},
				{4, true, "a=1", "OK: OK 4"},
				{2, true, "a=1, a=2", "OK: OK 6, OK 8"},
				{99, true, "a=1", "OK: OK 10"},
				{99, true, "c=1", noRule},
				{5, false, "a=1", "OK: OK 5"},
				{2, true, "a=1, b=1", tt.duringDenial},
				{1, false, "a=1", tt.after},
			} {
				r := request("d", step.descriptors)
				r.HitsAddend, r.Descriptors[0].IsNegativeHits = step.hits, step.isNegative
				expect(t, s, r, step.want)
			}
		})
	}
}

func TestOverrides(t *testing.T) {
	const text = `{domain: d, descriptors: [{key: a, rate_limit: {unit: minute, requests_per_unit: 10}}]}`
	synctest.Test(t, func(t *testing.T) {
		s := service(t, newNode(t), config(t, text), envoyrls.Options{})
		ask := func(descriptors string, count uint32, unit envoytype.RateLimitUnit, want string) {
			t.Helper()
			r := request("d", descriptors)
			r.Descriptors[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: count, Unit: unit}
			expect(t, s, r, want)
		}
		ask("a=1", 2, envoytype.RateLimitUnit_MINUTE, "OK: OK 1")
		ask("a=2", 2, envoytype.RateLimitUnit_MINUTE, "OK: OK 1")
		ask("a=1", 3, envoytype.RateLimitUnit_MINUTE, "OK: OK 1")
		ask("a=1", 1, envoytype.RateLimitUnit_MINUTE, denied)
		ask("a=1", 1, envoytype.RateLimitUnit_HOUR, "OK: OK 0")
		ask("x=1 y=2", 1, envoytype.RateLimitUnit_YEAR, "OK: OK 0")
		ask("x=1 y=2", 1, envoytype.RateLimitUnit_YEAR, denied)
		expect(t, s, request("d", "a=1"), "OK: OK 9")
		ask("a=1", 1, envoytype.RateLimitUnit_UNKNOWN, "OK: OK 8") // the configured rule
		elsewhere := request("elsewhere", "a=1")
		elsewhere.Descriptors[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{Unit: envoytype.RateLimitUnit_HOUR}
		expect(t, s, elsewhere, noRule)

		trial := service(t, newNode(t), config(t, text), envoyrls.Options{Override: []bucket.RuleOption{bucket.WithMode(bucket.Shadow)}})
		elsewhere.Domain = "d"
		expect(t, trial, elsewhere, "OK: OK 0")
	})
}

// As in envoyproxy/ratelimit, the global shadow mode covers a descriptor's own limit, and the
// shadow_mode of the rule that it replaces doesn't.
func TestModeOfAConfigCoversOwnLimits(t *testing.T) {
	const text = `{domain: d, descriptors: [{key: a, shadow_mode: true, rate_limit: {unit: hour, requests_per_unit: 1000}}]}`
	for name, tt := range map[string]struct {
		options []bucket.RuleOption
		refused int
	}{
		"enforced":          {nil, 25},
		"with slack":        {[]bucket.RuleOption{bucket.WithSlack(100)}, 25}, // too much for the own limit
		"shadow":            {[]bucket.RuleOption{bucket.WithMode(bucket.Shadow)}, 0},
		"shadow with slack": {[]bucket.RuleOption{bucket.WithMode(bucket.Shadow), bucket.WithSlack(100)}, 0},
		"off":               {[]bucket.RuleOption{bucket.WithMode(bucket.Off)}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := service(t, newNode(t), config(t, text, tt.options...), envoyrls.Options{})
			for _, descriptor := range []string{"a=1", "unmatched=1"} {
				r, refused := request("d", descriptor), 0
				r.Descriptors[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 5, Unit: envoytype.RateLimitUnit_HOUR}
				for range 30 {
					response, err := s.ShouldRateLimit(t.Context(), r)
					setup.Must(t, err)
					if response.OverallCode != rls.RateLimitResponse_OK {
						refused++
					}
				}
				if refused != tt.refused {
					t.Errorf("%s, %s: %d of 30 requests are refused, want %d", name, descriptor, refused, tt.refused)
				}
			}
		})
	}
}

// With a rules file, all matching keys are searched, and names can have escapes.
func TestRules(t *testing.T) {
	source := ruleSource(t, `rules:
  login: 1/day
  edge/tenant/path: daily = 3/day fixed aligned
  edge/tenant=acme/path=%2Flogin: 1 per 90s
  edge/tenant=acme/method: 7/second
  edge/a%2Fb=1%3D2: 4/hour; 6/day
  edge/odd%: 5/hour
  my%2Fdomain/a: 2/minute; mode shadow
`)
	synctest.Test(t, func(t *testing.T) {
		s := service(t, newNode(t), source, envoyrls.Options{})
		for _, c := range []struct{ domain, descriptors, want string }{
			{"edge", "tenant=acme path=/login", "OK: OK 0"},
			{"edge", "tenant=acme path=/login", denied},
			{"edge", "tenant=acme path=/", "OK: OK 2"}, // the rule edge/tenant/path
			{"edge", "tenant=acme method=GET", "OK: OK 6"},
			{"edge", "tenant=evil method=GET", noRule},
			{"edge", "tenant=evil path=/login", "OK: OK 2"},
			{"edge", "a/b=1=2", "OK: OK 3"},
			{"edge", "odd%=1", "OK: OK 4"},
			{"edge", "tenant=acme", noRule},
			{"my/domain", "a=1", "OK: OK"},
			{"my", "domain=x a=1", noRule},
			{"login", "a=1", noRule},
		} {
			r := request(c.domain, c.descriptors)
			if c.descriptors == "a/b=1=2" {
				r.Descriptors[0].Entries[0].Value = "1=2"
			}
			expect(t, s, r, c.want)
		}
	})
}

// A program that calls Take with the same rule and key shares the limit.
func TestSharedRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newNode(t)
		c := config(t, "{domain: edge, descriptors: [{key: user, rate_limit: {unit: minute, requests_per_unit: 2}}]}")
		s := service(t, node, c, envoyrls.Options{})
		expect(t, s, request("edge", "user=alice"), "OK: OK 1")
		for rule := range c.All() {
			if d, err := node.Take(t.Context(), rule, "alice", 1); err != nil || d.Remaining != 0 {
				t.Errorf("Take(alice) = %+v, %v; want 0 remaining", d, err)
			}
		}
		// After a change to a rules file, and after a change of the numbers, the usage stays.
		s.Use(ruleSource(t, "rules: {edge/user: 2/minute fixed aligned}"))
		expect(t, s, request("edge", "user=alice"), denied)
		s.Use(config(t, "{domain: edge, descriptors: [{key: user, rate_limit: {unit: minute, requests_per_unit: 5}}]}"))
		expect(t, s, request("edge", "user=alice"), "OK: OK 2")
	})
}
