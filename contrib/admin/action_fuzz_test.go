package admin_test

import (
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// FuzzForms posts any body to each action. The response is JSON, or the page for the answer to a
// question, and no fault of the server.
func FuzzForms(f *testing.F) {
	f.Add("rule=login&key=alice&tokens=2&until=10m&mode=shadow")
	f.Add("rule=login&key=%00&tokens=9223372036854775807&until=2562047h&mode=enforce")
	f.Add("rule=slots&key=&tokens=-1&until=0&mode=<script>")
	f.Add("rule=login&count:2/hour=9223372036854775807&burst:2/hour=1&limit=5/day&until=1h")
	f.Add("confirmed=a.b.c.d&asked=0001-01-01T00:00:00Z&all=rules&lookup=%25&id=1")
	f.Add("rule=&mode=off&%")
	node := setup.Node(f, cluster.Config{}) // too slow for each input
	rules := []*bucket.Rule{bucket.MustRule("login", "2/hour; 100/day"), bucket.MustRule("slots", "2 concurrent")}
	handler, err := admin.New(node, admin.Options{
		Rules: func() []*bucket.Rule { return rules }, Password: credential.New(password), Log: slog.New(slog.DiscardHandler),
	})
	setup.Must(f, err)
	f.Fuzz(func(t *testing.T, body string) {
		for _, path := range []string{"/limit", "/give", "/unblock", "/end", "/mode", "/block", "/peek", "/reset"} {
			r, w := httptest.NewRequest("POST", path, strings.NewReader(body)), httptest.NewRecorder()
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.SetBasicAuth("alice", password)
			handler.ServeHTTP(w, r)
			if isPage := strings.Contains(w.Body.String(), "<main>"); w.Code >= 500 || !isPage && !json.Valid(w.Body.Bytes()) {
				t.Errorf("response from %s = %d %s, want valid JSON and a status below 500", path, w.Code, w.Body)
			}
		}
	})
}
