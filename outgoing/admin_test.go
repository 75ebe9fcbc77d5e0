package outgoing_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/outgoing"
)

// pausingProvider asks for a pause after each request.
type pausingProvider struct{ requests int }

func (p *pausingProvider) RoundTrip(*http.Request) (*http.Response, error) {
	p.requests++
	return &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"50"}}, Body: http.NoBody}, nil
}

func TestKillSwitchSparesAProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, err := cluster.Start(t.Context(), cluster.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		rule, provider := bucket.MustRule("provider", "1000/second"), new(pausingProvider)
		client := http.Client{Transport: &outgoing.Transport{Limiter: node, Rule: rule, Base: provider, Pause: outgoing.RetryAfter, MaxWait: time.Millisecond}}
		requestsAfterSwitching := func(rule *bucket.Rule) int {
			if err := operator.Change(node, rule, "mode off"); err != nil {
				t.Fatal(err)
			}
			provider.requests = 0
			for range 300 {
				_, _ = client.Get("http://provider.example/")
			}
			return provider.requests
		}
		if n := requestsAfterSwitching(nil); n != 1 {
			t.Errorf("%d requests under the kill switch, want 1", n)
		}
		if n := requestsAfterSwitching(rule); n != 300 {
			t.Errorf("%d requests while the rule is off, want 300", n)
		}
	})
}
