package admin_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// The page makes the keys of package httpapi, too, and never blocks a key that the API wouldn't
// make.
func TestKeysOfTheHTTPAPI(t *testing.T) {
	s := newServer(t)
	api, err := httpapi.New(s.node, httpapi.Options{Rule: httpapi.Rules(s.rules...), NoToken: true})
	setup.Must(t, err)
	for _, tt := range []struct{ path, header, value, field string }{
		{"", "X-Forwarded-For", "2001:db8::7", "field:address"},
		{"", "X-Forwarded-For", "::ffff:203.0.113.7", "field:address"},
		{"", "X-Forwarded-For", "203.0.113.8", "key"},
		{"/header/Authorization", "Authorization", "Bearer eyJh.ann.QR", "field:header Authorization"},
		{"/header/X-User", "X-User", "alice", "key"},
	} {
		s.want(s.ask("POST", "/block", form("rule", "login", tt.field, tt.value, "until", "1h")), "is blocked")
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost/auth/login"+tt.path, nil)
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		r.Header.Set(tt.header, tt.value)
		api.ServeHTTP(w, r)
		if w.Code != http.StatusTooManyRequests {
			t.Errorf("status for blocked client %s = %d, want 429", tt.value, w.Code)
		}
	}
	s.want(s.ask("POST", "/peek", form("key", "2001:db8::8")), "The key is blocked")
	s.want(s.ask("POST", "/block", form("rule", "login", "key", "2001:db9::7", "until", "1h")), "several key functions")
}

// The key of a JWT in a header lacks its signature, but the operator pastes the whole token.
func TestJWTInAnyHeaderIsFoundUnderKey(t *testing.T) {
	const token = "eyJh.ann.QR"
	s := newServer(t)
	api, err := httpapi.New(s.node, httpapi.Options{Rule: httpapi.Rules(s.rules...), NoToken: true})
	setup.Must(t, err)
	for range 2 {
		r := httptest.NewRequest("GET", "http://localhost/auth/login/header/X-Api-Key", nil)
		r.Header.Set("X-Api-Key", token)
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		w := httptest.NewRecorder()
		if api.ServeHTTP(w, r); w.Code != http.StatusNoContent {
			t.Fatalf("GET /auth = %d %s, want 204", w.Code, w.Body)
		}
	}
	s.wantCards(s.lookUp(token), "login bad: Denied.")
	s.take("eyJh.bob.QR") // as by /take, which uses a key as it is
	s.wantCards(s.lookUp("eyJh.bob.QR"), "login plain: 1 of 2 used")
}

// Under FirstOf, the page blocks the same keys that the middleware counts.
func TestKeysOfFirstOf(t *testing.T) {
	s := serverOn(t, newServer(t).node, admin.Options{})
	handler := httpmw.New(s.node, httpmw.FirstOf(httpmw.Header("X-User"), httpmw.ClientIP())).Rule("users", "9/hour").Wrap(http.NotFoundHandler())
	for _, tt := range []struct{ user, field, value, key string }{
		{"acme", "field:header X-User", "acme", "acme"},
		{"1:192.0.2.1", "field:header X-User", "1:192.0.2.1", "0:1:192.0.2.1"},
		{"", "field:address", "192.0.2.1", "1:192.0.2.1"},
	} {
		status := func() int {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
			r.Header.Set("X-User", tt.user)
			handler.ServeHTTP(w, r)
			return w.Code
		}
		before := status()
		s.want(s.ask("POST", "/block", form("rule", "users", tt.field, tt.value, "until", "1h")), "is blocked")
		if after := status(); before != http.StatusNotFound || after != http.StatusTooManyRequests {
			t.Errorf("%s gets %d before its block and %d after, want 404 and 429", tt.value, before, after)
		}
		s.want(s.ask("POST", "/peek", form("rule", "users", "exact", tt.key)), "The key is blocked")
	}
}

// The field key stands for any field, so it needn't fit every rule.
func TestKeyThatIsNoAddress(t *testing.T) {
	s := serverOn(t, newServer(t).node, admin.Options{})
	httpmw.New(s.node, httpmw.Hashed(httpmw.Header("X-API-Key"))).Rule("search", "0/hour")
	s.want(s.ask("POST", "/peek", form("key", "sk_123")), `"Rule":"search"`)
	s.want(s.ask("POST", "/peek", form("key", "sk_123", "rule", "api")), "is not an IP address")
	s.want(s.ask("POST", "/peek", form("field:header X-Api-Key", "sk_123", "field:address", "203.0.113")), "is not an IP address")
}

// A route is found by its pattern and not by the path, so the form must say so.
func TestRouteFieldAsksForThePattern(t *testing.T) {
	s := serverOn(t, newServer(t).node, admin.Options{})
	mux := http.NewServeMux()
	mux.Handle("GET /robots.txt", httpmw.New(s.node, httpmw.ClientIP()).Rule("pages", "1/hour", httpmw.PerRoute()).Wrap(http.NotFoundHandler()))
	mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/robots.txt", nil))
	s.want(s.ask("GET", "/", nil), "for pages; enter the pattern as registered")
	s.want(s.ask("POST", "/peek", form("field:route", "GET /robots.txt", "field:address", "192.0.2.1")), "Denied.")
}

// A rule for Envoy without a free value, such as edge/remote_address=50.0.0.5, has only the empty
// key.
func TestEmptyKey(t *testing.T) {
	s := newServer(t)
	for range 3 {
		s.take("")
	}
	empty := form("rule", "login", "exact", "")
	s.want(s.ask("GET", "/", nil), `<button name="exact" value="">`)
	s.want(s.ask("POST", "/peek", empty), "Denied.")
	s.want(s.ask("POST", "/limit", form("rule", "login", "exact", "", "limit", "9/hour", "until", "1h")), "the empty key")
	s.want(s.browse("/reset", empty), "ALL clients")
	s.want(s.ask("POST", "/reset", form("rule", "login")), "login needs key")
	s.want(s.ask("POST", "/reset", form("rule", "login", "exact", "", "key", "alice")), "no usage")
	s.want(s.ask("POST", "/reset", empty), "all its tokens")
	if !s.take("").Allowed {
		t.Error("the empty key is denied after POST /reset, want allowed")
	}
}

// Spaces around a pasted value don't count, unless a key has them.
func TestKeyWithSpaces(t *testing.T) {
	s := newServer(t)
	for range 3 {
		s.take(" sp ")
		s.take("alice")
	}
	s.want(s.ask("POST", "/peek", form("field:key", " alice ", "rule", "login")), "Denied.")
	s.want(s.ask("POST", "/peek", form("field:key", " sp ", "rule", "login")), "Denied.")
	s.want(s.ask("POST", "/reset", form("key", " sp ", "rule", "login")), "all its tokens")
	if !s.take(" sp ").Allowed {
		t.Error("the key with spaces is denied after POST /reset, want allowed")
	}
}

// An operator doesn't know the names of the service's functions. They appear only where one key
// needs the results of several.
func TestKeysOfFunctions(t *testing.T) {
	s := serverOn(t, newServer(t).node, admin.Options{})
	user := httpmw.KeyFunc(func(*http.Request) (string, error) { return "alice", nil })
	tenant := httpmw.KeyFunc(func(*http.Request) (string, error) { return "acme", nil })
	limits := httpmw.New(s.node, user)
	limits.Rule("search", "0/hour").Rule("upload", "0/hour", httpmw.All(tenant, httpmw.ClientIP()))
	s.want(s.ask("GET", "/", nil), `key <span class="note">for search`)
	s.want(s.ask("POST", "/peek", form("field:key", "alice")), `"Rule":"search"`)
	s.want(s.ask("POST", "/peek", form("field:key", "acme", "field:address", "203.0.113.7")), "acme|203.0.113.7")
	s.want(s.ask("POST", "/reset", form("rule", "upload")), "upload needs key, address")

	limits.Rule("export", "0/hour", httpmw.All(tenant, user))
	s.want(s.ask("POST", "/reset", form("rule", "export")), "export needs result of admin_test.")
}
