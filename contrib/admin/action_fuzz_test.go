package admin_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// FuzzForms posts any body to each action. The response is JSON, or a page without markup of the client.
func FuzzForms(f *testing.F) {
	f.Add("rule=login&key=alice&tokens=2&time=10m&mode=shadow", false)
	f.Add("rule=login&key=%00&tokens=9223372036854775807&time=2562047h&mode=enforce", false)
	f.Add("rule=slots&key=&tokens=-1&time=0&mode=<script>", true)
	f.Add("rule=&mode=off&%", true)
	f.Fuzz(func(t *testing.T, body string, browser bool) {
		s := newServer(t)
		for _, path := range []string{"/block", "/peek", "/reset", "/mode"} {
			r, w := httptest.NewRequest("POST", "/shoal"+path, strings.NewReader(body)), httptest.NewRecorder()
			r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Authorization": {"operator"}}
			if browser {
				r.Header.Set("Accept", "text/html")
			}
			s.handler.ServeHTTP(w, r)
			if w.Code >= 500 || json.Valid(w.Body.Bytes()) == browser || strings.Contains(w.Body.String(), "<script") {
				t.Errorf("%s: %d %s", path, w.Code, w.Body)
			}
		}
		if s.node.Metrics().Panics > 0 {
			t.Error("the node has panicked")
		}
	})
}
