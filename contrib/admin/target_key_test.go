package admin_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// These tests send the field "key", which names no input of a key function.

// An operator follows the runbook for a customer who has used up a rule with a fallback.
func TestKeyFindsACustomerUnderFirstOf(t *testing.T) {
	for name, key := range map[string]httpmw.Key{
		"a token first":   httpmw.FirstOf(httpmw.Bearer(), httpmw.ClientIP()),
		"a third input":   httpmw.FirstOf(httpmw.Bearer(), httpmw.ClientIP(), httpmw.Const("anybody")),
		"a token second":  httpmw.FirstOf(httpmw.All(httpmw.Header("X-Tenant"), httpmw.Header("X-User")), httpmw.Bearer()),
		"inside a digest": httpmw.Hashed(httpmw.FirstOf(httpmw.Bearer(), httpmw.ClientIP())),
	} {
		t.Run(name, func(t *testing.T) {
			s := serverOn(t, newServer(t).node, admin.Options{})
			httpmw.New(s.node, httpmw.Header("X-User")).Rule("other", "9/day")
			h := httpmw.New(s.node, key).Rule("plan", "1/day").Wrap(http.NotFoundHandler())
			isServed := func() bool {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, client{token: "sk_ann", address: "192.0.2.1"}.request())
				return w.Code == http.StatusNotFound
			}
			isServed()

			var peeked struct {
				Buckets []struct{ Rule, Verdict string }
			}
			w := s.ask("POST", "/peek", form("key", "sk_ann"))
			if err := json.Unmarshal(w.Body.Bytes(), &peeked); err != nil || len(peeked.Buckets) != 2 || peeked.Buckets[0].Rule != "plan" {
				t.Fatalf("POST /peek = %s, want the rule plan first, and one more", w.Body)
			}
			s.want(w, "Denied.")
			for _, step := range []struct {
				path       string
				fields     []string
				thenServed bool
			}{
				{"/reset", nil, true},
				{"/give", []string{"tokens", "1"}, true},
				{"/limit", []string{"limit", "5/day", "until", "1h"}, true},
				{"/block", []string{"until", "1h"}, false},
				{"/unblock", nil, true},
			} {
				w := s.ask("POST", step.path, form(append(step.fields, "rule", "plan", "key", "sk_ann")...))
				if got := isServed(); w.Code != http.StatusOK || got != step.thenServed {
					t.Errorf("POST %s = %d %s, and then the customer is served: %t", step.path, w.Code, w.Body, got)
				}
			}
		})
	}
}

func TestKeyThatSelectsNoSingleClient(t *testing.T) {
	user, tenant, anybody := httpmw.Header("X-User"), httpmw.Header("X-Tenant"), httpmw.Const("anybody")
	s := serverOn(t, newServer(t).node, admin.Options{})
	for rule, tt := range map[string]struct {
		key         httpmw.Key
		value, want string
	}{
		"two inputs":            {httpmw.FirstOf(httpmw.Bearer(), httpmw.ClientIP()), "192.0.2.1", "set exact to one of the keys"},
		"blank":                 {httpmw.FirstOf(user, tenant, anybody), " ", "all clients share"},
		"empty":                 {httpmw.FirstOf(user, tenant, anybody), "", "all clients share"},
		"a part":                {httpmw.FirstOf(httpmw.All(tenant, user), anybody), "42", "all clients share"},
		"a part with a default": {httpmw.All(tenant, httpmw.FirstOf(user, anybody)), "42", "no rule can derive"},
		"the method":            {httpmw.Method(), "42", "needs method"},
	} {
		httpmw.New(s.node, tt.key).Rule(rule, "9/hour")
		s.want(s.ask("POST", "/block", form("rule", rule, "key", tt.value, "until", "1h")), tt.want)
	}
	if got := s.node.Overrides(); len(got) > 0 {
		t.Errorf("Overrides() = %v, want none", got)
	}
	s.want(s.ask("POST", "/block", form("rule", "two inputs", "key", "ann", "field:address", "192.0.2.1", "until", "1h")), "is blocked")
	s.want(s.ask("POST", "/peek", form("rule", "two inputs", "key", "192.0.2.1")), "The key is blocked")
}

// client has the inputs of a request that identify its sender.
type client struct{ user, tenant, token, address string }

func (c client) request() *http.Request {
	r := httptest.NewRequest("GET", "/a", nil)
	r.Pattern, r.RemoteAddr = "GET /a", c.address+":4711"
	r.Header = http.Header{"X-User": {c.user}, "X-Tenant": {c.tenant}, "Authorization": {"Bearer " + c.token}}
	return r
}

// allClients returns each combination of some values. They fit several inputs, and may be missing.
func allClients() (all []client) {
	values := []string{"", "ann", "192.0.2.1"}
	for _, user := range values {
		for _, tenant := range values {
			for _, token := range values {
				all = append(all, client{user, tenant, token, "192.0.2.1"}, client{user, tenant, token, "192.0.2.2"})
			}
		}
	}
	return all
}

// drawKey returns a key function that is nested to the given depth at most.
func drawKey(t *rapid.T, depth int) httpmw.Key {
	if depth == 0 {
		return rapid.SampledFrom([]httpmw.Key{
			httpmw.Header("X-User"), httpmw.Header("X-Tenant"), httpmw.Const("ann"), httpmw.Bearer(), httpmw.ClientIP(),
			httpmw.Route(), httpmw.Method(), httpmw.Exempt(),
		}).Draw(t, "input")
	}
	inner := func() httpmw.Key { return drawKey(t, rapid.IntRange(0, depth-1).Draw(t, "depth")) }
	switch rapid.SampledFrom([]string{"FirstOf", "All", "with a default", "Hashed", "Normalize"}).Draw(t, "function") {
	case "FirstOf":
		return httpmw.FirstOf(inner(), inner())
	case "All":
		return httpmw.All(inner(), inner())
	case "with a default":
		return httpmw.FirstOf(inner(), httpmw.Const("anybody"))
	case "Hashed":
		return httpmw.Hashed(inner())
	}
	return httpmw.Normalize(inner(), func(key string) string { return strings.TrimPrefix(key, "ann") }) // ann has no key
}

// Under any key function, an action on a value reaches only clients that have sent this value. So it
// never reaches a bucket that all clients share.
func TestKeyActsOnlyOnItsSenders(t *testing.T) {
	size.Long(t)
	var blockedClients int
	rapid.Check(t, func(rt *rapid.T) {
		s := serverOn(t, newServer(t).node, admin.Options{})
		key := drawKey(rt, 3)
		for i, value := range []string{"ann", "192.0.2.1", "GET /a", "GET", " ", ""} {
			rule := bucket.MustRule(fmt.Sprint("rule ", i), "9/hour")
			httpmw.New(s.node, key).With(rule)
			s.ask("POST", "/block", form("rule", rule.Name(), "key", value, "until", "1h"))
			for _, c := range allClients() {
				k, err := key.Key(c.request())
				if err != nil {
					continue
				}
				if d, _ := s.node.Peek(t.Context(), rule, k, 1); d.Allowed {
					continue
				}
				blockedClients++
				if hasSent := value != "" && slices.Contains([]string{c.user, c.tenant, c.token, c.address}, value); !hasSent {
					rt.Fatalf("a block of %q has reached %+v, whose key is %q", value, c, k)
				}
			}
		}
	})
	if blockedClients == 0 {
		t.Error("no client was ever blocked")
	}
}
