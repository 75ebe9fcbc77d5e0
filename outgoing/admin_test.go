package outgoing_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/outgoing"
)

func TestKillSwitchSparesAProvider(t *testing.T) {
	withNode(t, func(t *testing.T, node *cluster.Node) {
		rule, p := bucket.MustRule("provider", "1000/second"), &provider{answers: []http.Response{tryResult(429, "Retry-After", "50")}}
		client := http.Client{Transport: &outgoing.Transport{Limiter: node, Rule: rule, Base: p, Pause: outgoing.RetryAfter, MaxWait: time.Millisecond}}
		requestsAfterSwitching := func(rule *bucket.Rule) int {
			setup.Must(t, operator.Change(node, rule, "mode off"))
			p.times = nil
			for range 300 {
				_, _ = client.Get("http://provider.example/")
			}
			return len(p.times)
		}
		if n := requestsAfterSwitching(nil); n != 1 {
			t.Errorf("%d requests under the kill switch, want 1", n)
		}
		if n := requestsAfterSwitching(rule); n != 300 {
			t.Errorf("%d requests while the rule is off, want 300", n)
		}
	})
}
