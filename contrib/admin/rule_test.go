package admin_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
)

// The list of rules counts the peeks that decide requests, but not an operator's lookups.
func TestRulesCountPeekFirst(t *testing.T) {
	s := newServer(t)
	limits := httpmw.New(s.node, httpmw.Const("ann")).Rule("api", "90/year", httpmw.PeekFirst(), httpmw.OnlyStatus(http.StatusNotFound))
	for range 100 {
		limits.Wrap(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
	}
	s.want(s.ask("POST", "/peek", form("rule", "api", "key", "ann")), "Denied.")
	s.want(s.ask("GET", "/rules", nil), `"Allowed":90,"Denied":10}`)
}
