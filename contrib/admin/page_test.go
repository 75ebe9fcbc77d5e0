package admin_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

// After Cancel or a refusal, the same form is open again, with what the operator has entered.
func TestInputSurvives(t *testing.T) {
	const quota = "count:quota = 1000 per 1 month calendar"
	key := func(pairs ...string) url.Values {
		return form(append(pairs, "rule", "api@free", "exact", "acme", "field:key", "acme", "field:plan", "free")...)
	}
	for _, tt := range []struct {
		path string
		form url.Values
		want []string
	}{
		{"/limit", key(quota, "2000", "until", "2000-01-03"), []string{`class="limit" open`, `value="2000"`, `value="2000-01-03"`}},
		{"/give", key("tokens", "77"), []string{`class="give" open`, `value="77"`}},
		{"/reset", key(), []string{`class="reset" open`}},
		{"/block", key("until", "168h"), []string{`class="block" open`, `value="168h" selected`}},
		{"/limit", form("rule", "api@free", "all", "keys", quota, "2000", "until", "2000-01-03"), []string{`<details open><summary>Change<`, `value="2000"`}},
		{"/mode", form("rule", "api@free", "all", "keys", "mode", "off", "until", "24h"), []string{`<details open><summary>Change<`, `value="24h" selected`}},
		{"/mode", form("all", "rules", "mode", "off", "until", "24h"), []string{`value="24h" selected`}},
	} {
		withPlans(t, func(s *server) {
			s.use(s.rules[0], "acme", 1000)
			check := func(note string) {
				tt.form.Set("note", note)
				page := s.answer(tt.path, tt.form, "canceled").Body.String()
				for _, want := range append(tt.want, `value="`+note+`"`) {
					if n := strings.Count(page, want); n != 1 {
						s.Errorf("POST %s %.99s: the page has %.40s %d times, want once", tt.path, tt.form.Encode(), want, n)
					}
				}
			}
			check(strings.Repeat("too long ", 30))
			check("ticket 7")
			if all := s.node.Overrides(); len(all) > 0 || s.take("acme").Allowed {
				s.Errorf("POST %s has changed something; overrides: %v", tt.path, all)
			}
		})
	}
}

func TestBookmarkOfAResultLeadsHome(t *testing.T) {
	s := newServer(t)
	for path, method := range routes {
		w := s.ask("GET", path, nil, "Accept", "text/html")
		if method == "POST" && (w.Code != http.StatusSeeOther || w.Header().Get("Location") != "./") {
			t.Errorf("GET %s = %d %v, want a redirect to ./", path, w.Code, w.Header())
		}
	}
}

// A form for all keys leads back to the same lookup and the same search.
func TestCancelKeepsThePlace(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[0], "acme", 1000)
		_, lookup, _ := strings.Cut(s.send("GET", "/?rules=gold", nil).Body.String(), `<form id="lookup"`)
		f := hiddenFields(lookup)
		f.Set("field:key", "acme")
		f.Set("field:plan", "free")
		_, killSwitch, _ := strings.Cut(s.browse("/peek", f).Body.String(), `<section id="all"`)
		f = hiddenFields(killSwitch)
		f.Set("mode", "off")
		f.Set("until", "1h")
		page := s.answer("/mode", f, "canceled")
		s.want(page, `class="bucket" data-rule="api@free" open`)
		s.want(page, `<li data-rule="api@gold"`)
		s.wantNot(page, `<li data-rule="api@free"`)
	})
}

func TestBodyMustBeAForm(t *testing.T) {
	s := newServer(t)
	for _, contentType := range []string{"application/json", "application/x-www-form-urlencoded", "text/plain", ""} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/shoal/mode", strings.NewReader(`{"all": "rules", "note": "50%; ok"}`))
		r.Header = http.Header{"Authorization": {"operator"}, "Content-Type": {contentType}}
		s.handler.ServeHTTP(w, r)
		s.want(w, "the body must be a form")
	}
}

func TestEmptyLookup(t *testing.T) {
	withPlans(t, func(s *server) {
		s.want(s.browse("/peek", form("field:key", " ")), `role="alert"><b>enter the customer in one of the fields: key<`)
	})
}

func TestLongKeyIsAbbreviated(t *testing.T) {
	withPlans(t, func(s *server) {
		token := "eyJhbGciOi" + strings.Repeat("ü", 100) + "signature"
		s.use(s.rules[0], token, 1)
		time.Sleep(time.Second)
		w := s.browse("/peek", form("field:key", token))
		s.wantNot(w, "<code>"+token)
		s.want(w, "<code>eyJhbGciOi")
		s.want(w, "signature</code>")
		s.want(s.browse("/block", form("rule", "api", "key", token, "until", "1h")), "Block the key eyJhbGciOiüüüüüüüüüü…")
	})
}
