package envoyrls_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// request returns a request for a text such as "key=value key=value, key=value", with a comma
// between two descriptors.
func request(domain, descriptors string) *rls.RateLimitRequest {
	r := &rls.RateLimitRequest{Domain: domain}
	for part := range strings.SplitSeq(descriptors, ",") {
		d := &common.RateLimitDescriptor{}
		for entry := range strings.FieldsSeq(part) {
			key, value, _ := strings.Cut(entry, "=")
			d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: key, Value: value})
		}
		r.Descriptors = append(r.Descriptors, d)
	}
	return r
}

// text returns a response as a text such as "OVER_LIMIT: OK 3, OVER_LIMIT 0": the overall code, and
// for each descriptor the code and the remaining tokens.
func text(response *rls.RateLimitResponse, err error) string {
	if err != nil {
		return err.Error()
	}
	var statuses []string
	for _, s := range response.Statuses {
		status := s.Code.String()
		if s.CurrentLimit != nil || s.LimitRemaining > 0 {
			status += fmt.Sprint(" ", s.LimitRemaining)
		}
		statuses = append(statuses, status)
	}
	return response.OverallCode.String() + ": " + strings.Join(statuses, ", ")
}

// newNode starts a standalone node for one test.
func newNode(t *testing.T) *cluster.Node { return setup.Node(t, cluster.Config{}) }

func service(t *testing.T, l bucket.Limiter, source envoyrls.Source, options envoyrls.Options) *envoyrls.Service {
	t.Helper()
	options.Log = cmp.Or(options.Log, setup.Log(t))
	s, err := envoyrls.New(l, source, options)
	setup.Must(t, err)
	return s
}

func config(t *testing.T, text string, options ...bucket.RuleOption) *envoyrls.Config {
	t.Helper()
	c, err := envoyrls.ParseConfig("config.yaml", []byte(text), options...)
	setup.Must(t, err)
	return c
}

func ruleSource(t *testing.T, text string) envoyrls.Source {
	t.Helper()
	set, err := rules.Parse("rules.yaml", []byte(text))
	setup.Must(t, err)
	return envoyrls.Rules(func() *rules.Set { return set })
}

// expect sends a request to a service, and compares the text of the response.
func expect(t *testing.T, s *envoyrls.Service, r *rls.RateLimitRequest, want string) {
	t.Helper()
	if got := text(s.ShouldRateLimit(t.Context(), r)); got != want {
		t.Errorf("ShouldRateLimit(%s, %v):\n got %s\nwant %s", r.Domain, r.Descriptors, got, want)
	}
}
