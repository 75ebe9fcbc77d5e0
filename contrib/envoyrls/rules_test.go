package envoyrls_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpchealth "google.golang.org/grpc/health"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	envoytype "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// The table in test/conformance has what Envoy's service shares with the other frontends.

func parse(t *testing.T, text string) *rules.Set {
	t.Helper()
	set, err := rules.Parse("rules.yaml", []byte(text))
	setup.Must(t, err)
	return set
}

func withHits(hits uint64, r *rls.RateLimitRequest) *rls.RateLimitRequest {
	r.Descriptors[0].HitsAddend = wrapperspb.UInt64(hits)
	return r
}

// No spelling of a value escapes its rule. A file of envoyproxy/ratelimit compares values as they
// are.
func TestSpellingsOfValues(t *testing.T) {
	s := service(t, newNode(t), ruleSource(t, `rules:
  edge/path=%2Flogin: 0/day
  edge/remote_address=50.0.0.5: 0/day
  edge/remote_address=2001:DB8::1: 0/day
  edge/remote_address=2001:db8:7::%2F64: 0/day
  edge/host=shop.example: 0/day
  edge/authority=shop.example: 0/day
  edge/token=%2Fa%2F%2Fb: 0/day
`), envoyrls.Options{})
	for _, descriptor := range []string{
		"path=/login?x", "path=//login/", "path=/a/../%6cogin#top", "host=SHOP.example:443", "token=/a//b",
		"path=/LOGIN", "path=/login;a=1", "path=/a/..;x/login", "authority=SHOP.example:443",
		"path=/login;a%2fb", "path=/%6cogin;%zz", "path=/login%3Ba",
		"remote_address=50.0.0.5:80", "remote_address=64:ff9b::50.0.0.5", "remote_address=2001:db8:0::1", "remote_address=2001:db8:7::9",
	} {
		expect(t, s, request("edge", descriptor), denied)
	}
	for _, descriptor := range []string{"path=/logins", "remote_address=2001:db8::2", "token=/a/b"} {
		expect(t, s, request("edge", descriptor), noRule)
	}
	s.Use(config(t, simple))
	expect(t, s, request("d", "a=2001:db8::1, a=2001:db8::2"), "OK: OK 2, OK 2")
}

// The usage stays after a change of the plan, also under a limit that the descriptor brings.
func TestPlansShareTheLimitOfADescriptor(t *testing.T) {
	s := service(t, newNode(t), ruleSource(t, "rules: {edge/user: 9/day}"), envoyrls.Options{})
	for i, descriptor := range []string{"user=ann", "user=ann shoal_plan=gold", "shoal_plan=free user=ann"} {
		r := request("edge", descriptor)
		r.Descriptors[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 3, Unit: envoytype.RateLimitUnit_YEAR}
		expect(t, s, r, fmt.Sprint("OK: OK ", 2-i))
	}
}

func TestLimitOfADescriptorKeepsTheModeOfTheRule(t *testing.T) {
	source := ruleSource(t, "rules: {edge/user: 9/day; mode shadow, edge/team: 9/day}\nexceptions: {edge/team: {ops: mode off}}")
	s := service(t, newNode(t), source, envoyrls.Options{})
	for descriptor, want := range map[string]string{"user=ann": "OK: OK", "team=ops": "OK: OK", "team=acme": "OVER_LIMIT: OVER_LIMIT 0"} {
		r := request("edge", descriptor)
		r.Descriptors[0].Limit = &common.RateLimitDescriptor_RateLimitOverride{RequestsPerUnit: 1, Unit: envoytype.RateLimitUnit_YEAR}
		_, err := s.ShouldRateLimit(t.Context(), r)
		setup.Must(t, err)
		expect(t, s, r, want)
	}
}

func TestUnmatchedDescriptors(t *testing.T) {
	var log strings.Builder
	s := service(t, newNode(t), ruleSource(t, "rules: {edge/path=/login: 1/day, edge/user: 9/day}"), envoyrls.Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
	for i := range 3 {
		expect(t, s, request("egde", "user=ann"), noRule)
		expect(t, s, request("edge", fmt.Sprint("path=/secret", i, ", usr=secret")), "OK: OK, OK")
	}
	expect(t, s, request("edge", "user=ann shoal_plan=secret"), "OK: OK 8")
	expect(t, s, request("edge", "usr=ann shoal_plan=gold"), noRule)
	if got := s.Unmatched(); got != (envoyrls.Unmatched{Domain: 3, Descriptor: 7}) {
		t.Errorf("Unmatched() = %+v, want {Domain:3 Descriptor:7}", got)
	}
	for text, want := range map[string]int{"rule=egde/...": 1, "rule=edge/path\n": 1, "rule=edge/usr": 1, "can never match": 1, "secret": 0, "unknown plan": 1, "\n": 5} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("the log has %q %d times, want %d:\n%s", text, got, want, &log)
		}
	}
}

func TestCheck(t *testing.T) {
	for name, want := range map[string]string{
		"edge/path=/login":                 "as in path=%2Flogin",
		"edge//user":                       "a key is empty",
		"edge/":                            "a key is empty",
		"/login":                           "the domain is empty",
		"edge/path=%2Fapi%2F*":             "not a wildcard",
		"edge/path=%2Fsearch?q":            "remove the query",
		"edge/remote_address=10.0.0.0%2F8": "write an exception",
		"edge/path=%2Fgood%2F":             "matches the same descriptors",
		"edge/user/shoal_plan=gold":        "chooses a plan",
		"edge/user/path=%2Flogin":          "<nil>",
		"edge/user=ann@example.com":        "as %40",
		"edge/path=%2Fgood@gold":           "<nil>",
		"login":                            "<nil>",
	} {
		problems := envoyrls.Check(parse(t, fmt.Sprintf("rules: {edge/path=%%2Fgood: 1/day, %q: 1/day}", name)))
		if got := fmt.Sprint(problems[name]); !strings.Contains(got, want) || len(problems) > 1 {
			t.Errorf("Check(%s) = %v, want only %s", name, problems, want)
		}
	}
}

// Check warns of an exception exactly if it misses the descriptor that it was written for.
func TestCheckOfExceptions(t *testing.T) {
	const two, login = "d/remote_address/path", "remote_address=10.0.0.1 path=/Login"
	for _, tt := range []struct{ rule, key, descriptor, warning string }{
		{two, "10.0.0.0/8", login, "exactly one key"},
		{two, "10.0.0.1", login, "exactly one key"},
		{two, "10.0.0.0%2F8/%2Flogin", login, "not an IP address"},
		{two, "10.0.0.1//login", login, "one value for each"},
		{two, "10.0.0.1/%2FLogin", login, "lower case"},
		{two, "10.0.0.1/%2flogin", login, "normalized"},
		{two, "10.0.0.1/%2Flogin", login, ""},
		{two, "2001:db8::1/%2Fa", "remote_address=2001:db8::1 path=/a", "normalized"},
		{two, "2001:db8::%2F64/%2Fa", "remote_address=2001:db8::1 path=/a", ""},
		{two + "@gold", "10.0.0.0/8", login + " shoal_plan=gold", "exactly one key"},
		{two + "@gold", "10.0.0.1/%2Flogin", login + " shoal_plan=gold", ""},
		{two + "=%2Flogin", "10.0.0.0/8", login, ""},
		{two + "=%2Flogin", "localhost", login, "not an IP address"},
		{"d/remote_address", "2001:db8::/32", "remote_address=2001:db8::1", ""},
		{"d/path", "/login", "path=/Login", ""},
		{"d/path", "/Login", "path=/Login", "lower case"},
		{"d/host", "example.com:443", "host=example.com:443", "normalized"},
		{"d/user", "Ann/B=1%", "user=Ann/B=1%", ""},
		{"d/user/team", "Ann", "user=Ann team=a", "one value for each"},
		{"d/user=ann", "ann", "user=ann", "share one bucket"},
	} {
		name, _, _ := strings.Cut(tt.rule, "@")
		file := fmt.Sprintf("rules: {%q: 0/day, %q: 0/day}\nexceptions: {%q: {%q: mode off}}", name, name+"@gold", tt.rule, tt.key)
		problem := envoyrls.Check(parse(t, file))[tt.rule]
		if (problem == nil) != (tt.warning == "") || !strings.Contains(fmt.Sprint(problem), tt.warning) {
			t.Errorf("Check(%s with an exception for %s) = %v, want %q", tt.rule, tt.key, problem, tt.warning)
		}
		synctest.Test(t, func(t *testing.T) {
			s := service(t, newNode(t), ruleSource(t, file), envoyrls.Options{})
			answer := text(s.ShouldRateLimit(t.Context(), request("d", tt.descriptor)))
			if hasEffect := answer != denied; hasEffect != (tt.warning == "") {
				t.Errorf("%s with an exception for %s: the answer is %s", tt.rule, tt.key, answer)
			}
		})
	}
}

// An exception for an address and a path covers only that path.
func TestExceptionForAnAddressAndAPath(t *testing.T) {
	for address, key := range map[string]string{"10.0.0.1": "10.0.0.1/%2Fa", "2001:db8::1": "2001:db8::%2F64/%2Fa"} {
		file := fmt.Sprintf("rules: {d/remote_address/path: 0/day}\nexceptions: {d/remote_address/path: {%q: mode off}}", key)
		synctest.Test(t, func(t *testing.T) {
			s := service(t, newNode(t), ruleSource(t, file), envoyrls.Options{})
			for path, wantDenied := range map[string]bool{"/a": false, "/b": true} {
				answer := text(s.ShouldRateLimit(t.Context(), request("d", "remote_address="+address+" path="+path)))
				if (answer == denied) != wantDenied {
					t.Errorf("%s with an exception for %s: the answer is %s", path, key, answer)
				}
			}
		})
	}
}

// Rules that Envoy can't enforce let no request pass early, and hide no denial.
func TestQueuesAndConcurrencyLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service(t, newNode(t), ruleSource(t, "rules: {d/none: 0/day, d/queue: 1/minute leaky burst 20, d/slots: 1 concurrent}"), envoyrls.Options{})
		for range 2 {
			expect(t, s, request("d", "queue=a"), "OK: OK 19")
			for range 5 {
				expect(t, s, request("d", "queue=a"), denied)
			}
			time.Sleep(time.Minute)
		}
		expect(t, s, request("d", "slots=a, none=a"), "OVER_LIMIT: OK, OVER_LIMIT 0")
		if _, err := s.ShouldRateLimit(t.Context(), request("d", "slots=a")); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("ShouldRateLimit(slots=a) = %v, want FailedPrecondition", err)
		}
	})
}

func TestWhenHitsArise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := ruleSource(t, "rules: {d/a: 10/day fixed, d/log: 10/day log}")
		s := service(t, newNode(t), source, envoyrls.Options{})
		expect(t, s, withHits(10, request("d", "a=1")), "OK: OK 0")
		expect(t, s, withHits(5, request("d", "a=1")), denied)
		expect(t, s, withHits(1, request("d", "a=1")), denied) // an ordinary request
		time.Sleep(24 * time.Hour)
		expect(t, s, withHits(0, request("d", "a=1")), "OK: OK 5")
		back := withHits(3, request("d", "a=1"))
		back.Descriptors[0].IsNegativeHits = true
		expect(t, s, back, "OK: OK 8")

		expect(t, s, withHits(6, request("d", "log=1")), "OK: OK 4")
		expect(t, s, withHits(6, request("d", "log=1")), denied) // uses up the rest
		expect(t, s, withHits(0, request("d", "log=1")), denied)

		expect(t, s, withHits(11, request("d", "a=2 shoal_cost=in_advance")), denied)
		expect(t, s, withHits(4, request("d", "shoal_cost=in_advance a=2")), "OK: OK 6")
		expect(t, s, withHits(7, request("d", "a=2 shoal_cost=mistyped")), denied) // is charged
	})
}

// silentOwner is a node on which TakeAll, and a peek at the key "silent", wait for a second.
type silentOwner struct{ *cluster.Node }

func (n silentOwner) TakeAll(ctx context.Context, charges []bucket.Charge) (bucket.Decisions, error) {
	time.Sleep(time.Second)
	return n.Node.TakeAll(context.WithoutCancel(ctx), charges)
}

func (n silentOwner) Peek(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	if key == "silent" {
		<-ctx.Done()
	}
	return n.Node.Peek(ctx, rule, key, tokens)
}

// After its deadline, Envoy lets the request pass.
func TestSilentOwnerHidesNoDenial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := service(t, silentOwner{newNode(t)}, ruleSource(t, "rules: {d/a: 1/second fixed, d/b: 9/day}"), envoyrls.Options{})
		ask := func(descriptors string) (*rls.RateLimitResponse, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			return s.ShouldRateLimit(ctx, request("d", descriptors))
		}
		expect(t, s, request("d", "a=1"), "OK: OK 0")
		if got := text(ask("b=silent, a=1")); got != "OVER_LIMIT: OK, OVER_LIMIT 0" {
			t.Errorf("ask(b=silent, a=1) = %s, want OVER_LIMIT: OK, OVER_LIMIT 0", got)
		}
		if _, err := ask("b=silent, a=2"); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("ask(b=silent, a=2) = %v, want DeadlineExceeded", err)
		}
		time.Sleep(2 * time.Second) // both are admitted late, but only the second has passed
		expect(t, s, request("d", "b=silent"), "OK: OK 7")
	})
}

func TestResetUnderALimitOfZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // on January 1, at midnight
		s := service(t, newNode(t), ruleSource(t, "rules: {d/a: 0/minute fixed aligned, d/b: 0/month calendar, d/c: 0/hour}"), envoyrls.Options{})
		time.Sleep(10 * time.Second)
		for descriptor, want := range map[string]int64{"a=1": 50, "b=1": 31*86400 - 10, "c=1": 3600} {
			response, err := s.ShouldRateLimit(t.Context(), request("d", descriptor))
			setup.Must(t, err)
			if got := response.Statuses[0].DurationUntilReset.Seconds; got != want || len(response.ResponseHeadersToAdd) > 0 {
				t.Errorf("ShouldRateLimit(%s) = %v, want a reset in %d s and no headers", descriptor, response, want)
			}
		}
	})
}

// healthRegistrar keeps the health service that Register gives it.
type healthRegistrar struct{ health.HealthServer }

func (r *healthRegistrar) RegisterService(_ *grpc.ServiceDesc, service any) {
	if h, ok := service.(health.HealthServer); ok {
		r.HealthServer = h
	}
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, r := newNode(t), new(healthRegistrar)
		s := service(t, node, config(t, simple), envoyrls.Options{})
		envoyrls.Register(r, s)
		check := func(name, want string) {
			t.Helper()
			if answer, err := r.Check(t.Context(), &health.HealthCheckRequest{Service: name}); fmt.Sprint(answer.GetStatus(), status.Code(err)) != want {
				t.Errorf("Check(%q) = %v, %v; want %s", name, answer, err, want)
			}
		}
		setup.Must(t, node.WaitReady(t.Context()))
		check("", "SERVING OK")
		check("ratelimit", "SERVING OK")
		check("other", "UNKNOWN NotFound")
		setup.Must(t, node.Close())
		check("", "NOT_SERVING OK")

		own := grpc.NewServer()
		health.RegisterHealthServer(own, grpchealth.NewServer())
		envoyrls.Register(own, s) // a second health service would end the program
	})
}
