package admin_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// serverOn returns the page of a replica that has a limit by address.
func serverOn(t *testing.T, node *cluster.Node, o admin.Options) *server {
	rule := bucket.MustRule("api", "2/hour")
	httpmw.New(node, httpmw.ClientIP()).With(rule)
	o.Log = slog.New(slog.DiscardHandler)
	if o.Authorize == nil {
		o.Authorize = func(*http.Request) bool { return true }
	}
	h, err := admin.New(node, o)
	setup.Must(t, err)
	return &server{T: t, node: node, rules: []*bucket.Rule{rule}, handler: http.StripPrefix("/shoal", h)}
}

func (s *server) want(w *httptest.ResponseRecorder, text string) {
	s.Helper()
	if !strings.Contains(w.Body.String(), text) {
		body := w.Body.String()
		s.Errorf("want %q in %d %.2000s", text, w.Code, body[max(0, strings.Index(body, "<main>")):])
	}
}

// Every replica lists a block and can end it, and a confirmation counts only the replicas that have
// the change.
func TestPagesOfACluster(t *testing.T) {
	size.Long(t)
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		a, b := serverOn(c.T, c.Replicas[0].Node, admin.Options{}), serverOn(c.T, c.Replicas[1].Node, admin.Options{})
		a.want(a.ask("POST", "/block", form("rule", "api", "key", "2001:db8::7", "until", "1h", "note", "scraper")), "It took effect on 3 replicas.")
		time.Sleep(time.Second)
		listed := b.ask("GET", "/overrides", nil).Body.String()
		var blocks []cluster.OverrideInfo
		if err := json.Unmarshal([]byte(listed), &blocks); err != nil || len(blocks) != 1 || blocks[0].Note != "scraper" || strings.Contains(listed, "2001:") {
			c.Fatalf("listed %s, %v", listed, err)
		}
		if b.take("2001:db8::/64").Allowed {
			c.Error("the network of the address isn't blocked")
		}
		b.want(b.browse("/peek", form("key", "2001:db8::7")), "<b>scraper</b>")
		b.want(b.ask("POST", "/end", form("id", blocks[0].ID)), "has ended")
		if !b.take("2001:db8::/64").Allowed {
			c.Error("the block hasn't ended")
		}

		a.want(a.ask("POST", "/limit", form("rule", "api", "all", "keys", "limit", "9/hour", "until", "1h")), `It took effect on 3 replicas."`)
		c.Net.Partition(sim.Hosts(c.Replicas[:1]), sim.Hosts(c.Replicas[1:]))
		a.want(a.ask("POST", "/mode", form("rule", "api", "all", "keys", "mode", "shadow", "until", "1h")), "It took effect on 1 replica. Not ")
		time.Sleep(time.Minute)
		a.want(a.ask("POST", "/mode", form("rule", "api", "all", "keys", "mode", "off", "until", "1h")), "It took effect on 1 replica. Not reached: 2 lost members.")
		a.want(a.ask("GET", "/", nil), degraded)
		c.Net.HealAll()
		a.endAll("api")
		time.Sleep(11 * time.Minute)            // the alert about lost partitions pages for 10
		a.want(a.ask("GET", "/", nil), healthy) // although this replica has counted lost partitions
	})
}

// When a split ends, the higher count stays.
func TestResetDuringASplitMayBeUndone(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		s := serverOn(c.T, c.Replicas[0].Node, admin.Options{})
		reset := form("rule", "api", "key", "192.0.2.7")
		s.take("192.0.2.7")
		s.want(s.ask("POST", "/reset", reset), `It took effect on 3 replicas."`)
		c.Net.Partition(sim.Hosts(c.Replicas[:2]), sim.Hosts(c.Replicas[2:]))
		time.Sleep(time.Minute)
		s.take("192.0.2.7")
		s.want(s.ask("POST", "/reset", reset), "can undo this")
	})
}

func TestFind(t *testing.T) {
	tenant := bucket.MustRule("tenant 7", "0/hour")
	s := serverOn(t, newServer(t).node, admin.Options{Find: func(context.Context, string) ([]admin.Bucket, error) {
		return []admin.Bucket{{Rule: tenant, Key: "7"}}, nil
	}})
	s.want(s.ask("POST", "/peek", form("field:customer", "ann@example.org")), `"Rule":"tenant 7"`)
	s.want(s.ask("POST", "/block", form("field:customer", "ann@example.org", "rule", "tenant 7", "until", "1h")), "is blocked")
	s.want(s.ask("GET", "/", nil), "<b>ann@example.org</b></p>tenant 7: one key is blocked")
	s.want(s.ask("POST", "/peek", form("field:address", "203.0.113")), "is not an IP address")
}
