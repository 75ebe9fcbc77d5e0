package admin_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// nameFormats has the two ways to have many rules.
var nameFormats = map[string]string{"rules": "api%05d", "plans": "api@%05d"}

// largeService is a sidecar with n rules, and an override for every hundredth.
type largeService struct {
	handler http.Handler
	rules   []*bucket.Rule
}

func newLargeService(tb testing.TB, nameFormat string, n int) *largeService {
	node := setup.Node(tb, cluster.Config{TopKeys: 10})
	s := &largeService{}
	for i := range n {
		s.rules = append(s.rules, bucket.MustRule(fmt.Sprintf(nameFormat, i), "100/minute; quota = 1000/month calendar"))
	}
	for i := 0; i < n; i += 100 {
		o := cluster.Override{Rule: s.rules[i].Name(), Key: fmt.Sprint(i), Change: "5/minute", Until: time.Now().Add(time.Hour), By: "ann"}
		if _, err := node.Override(tb.Context(), o); err != nil {
			tb.Fatal(err)
		}
	}
	if _, err := node.Take(tb.Context(), s.rules[n-1], "acme", 100); err != nil {
		tb.Fatal(err)
	}
	if _, err := httpapi.New(node, httpapi.Options{Rule: httpapi.Rules(s.rules...), NoToken: true}); err != nil {
		tb.Fatal(err)
	}
	handler, err := admin.New(node, admin.Options{
		Rules: func() []*bucket.Rule { return s.rules }, Authorize: func(*http.Request) bool { return true }, Log: slog.New(slog.DiscardHandler),
	})
	setup.Must(tb, err)
	s.handler = handler
	return s
}

// A visit is a request of a browser. Without a form it is a GET.
type visit struct {
	name, path string
	form       url.Values
}

func (s *largeService) visits() []visit {
	last := s.rules[len(s.rules)-1]
	return []visit{
		{"home", "/", nil},
		{"lookup", "/peek", form("field:key", "acme")},
		{"empty lookup", "/peek", form("field:key", "")},
		{"kill switch", "/mode", form("all", "rules", "mode", "off", "until", "1h")},
		{"block", "/block", form("rule", last.FullName(), "exact", "unused", "until", "1h")},
		{"cancel", "/reset", form("rule", last.FullName(), "exact", "acme", "field:key", "acme", "canceled", "yes")},
		{"wrong limit", "/limit", form("rule", last.Name(), "all", "keys", "limit", "5/day", "until", "1h")},
	}
}

func (s *largeService) open(ctx context.Context, v visit) string {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", v.path, strings.NewReader(v.form.Encode()))
	if v.form == nil {
		r.Method = "GET"
	}
	r.Header = http.Header{"Accept": {"text/html"}, "Content-Type": {"application/x-www-form-urlencoded"}}
	s.handler.ServeHTTP(w, r)
	return w.Body.String()
}

// allocatedBytes returns how many bytes the process allocates during f.
func allocatedBytes(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestCostsGrowWithTheRules(t *testing.T) {
	size.Long(t)
	const maxPageSize = 300_000
	for kind, nameFormat := range nameFormats {
		small, large := newLargeService(t, nameFormat, 200), newLargeService(t, nameFormat, 2000)
		small.open(t.Context(), small.visits()[0]) // the first page also compiles the template
		for i, v := range large.visits() {
			var page string
			few := allocatedBytes(func() { small.open(t.Context(), small.visits()[i]) })
			many := allocatedBytes(func() { page = large.open(t.Context(), v) })
			if many > 12*few || len(page) > maxPageSize {
				t.Errorf("%s: %d bytes are allocated for 200 %s, and %d for 2,000, whose page has %d", v.name, few, kind, many, len(page))
			}
		}
	}
}

func TestLookupStopsWhenTheBrowserHasLeft(t *testing.T) {
	s := newLargeService(t, nameFormats["rules"], 1000)
	lookup := s.visits()[1]
	gone, leave := context.WithCancel(t.Context())
	leave()
	var page string
	whole := allocatedBytes(func() { s.open(t.Context(), lookup) })
	if part := allocatedBytes(func() { page = s.open(gone, lookup) }); part > whole/4 || page != "" {
		t.Errorf("allocated %d bytes of %d, and wrote %d", part, whole, len(page))
	}
}

// Each rule can be reached, although a page lists only some.
func TestRulesBeyondThePage(t *testing.T) {
	s := newLargeService(t, nameFormats["rules"], 200)
	for _, tt := range []struct {
		visit
		want string
	}{
		{visit{path: "/"}, "50 of 200 rules"},
		{visit{path: "/?rules=I0015"}, `<li data-rule="api00157"`},
		{visit{path: "/mode", form: form("rule", "api00157", "all", "keys", "canceled", "yes")}, `<li data-rule="api00157"`},
		{visit{path: "/peek", form: form("field:key", "acme")}, `data-rule="api00199" open`},
		{visit{path: "/peek", form: form("field:key", "acme")}, "leaves out 150 more buckets"},
		{visit{path: "/peek", form: form("field:key", "acme", "rule", "api00157")}, `class="bucket" data-rule="api00157"`},
		{visit{path: "/block", form: form("field:key", "acme", "exact", "acme", "rule", "api00157", "canceled", "yes")}, `data-rule="api00157" open`},
	} {
		if !strings.Contains(s.open(t.Context(), tt.visit), tt.want) {
			t.Errorf("%s %v lacks %s", tt.path, tt.form, tt.want)
		}
	}
}

// The rows that explain something come first, whatever their names are.
func TestRowsThatMatterComeFirst(t *testing.T) {
	s := newServer(t)
	s.rules = nil
	for i := range 200 {
		s.rules = append(s.rules, bucket.MustRule(fmt.Sprintf("api%03d", i), "100/hour"))
	}
	firstRow := func(page *httptest.ResponseRecorder) string {
		_, rest, _ := strings.Cut(page.Body.String(), `class="bucket" data-rule=`)
		return rest[:strings.Index(rest, ">")]
	}
	s.ask("POST", "/limit", form("rule", "api180", "key", "acme", "limit", "5/hour", "until", "1h"))
	if got := firstRow(s.browse("/peek", form("field:key", "acme"))); got != `"api180" open` {
		t.Errorf("the first row is %s, want the one with the override", got)
	}
	s.use(s.rules[190], "acme", 100)
	if got := firstRow(s.confirm("/reset", form("rule", "api190", "exact", "acme", "field:key", "acme"))); got != `"api190" open` {
		t.Errorf("the first row is %s, want the one that was reset", got)
	}
}

func TestTopKeysOfManyRules(t *testing.T) {
	s := newServer(t)
	for i := range 200 {
		rule := bucket.MustRule(fmt.Sprintf("api%03d", i), "100/hour")
		s.use(rule, "light", 1)
		if i == 40 {
			s.use(rule, "heavy", 90)
		}
		if i == 62 {
			s.wantNot(s.send("GET", "/", nil), "are missing here")
		}
	}
	page := s.send("GET", "/", nil)
	text := page.Body.String()
	if lists := strings.Split(text, `class="columns" data-rule=`)[1:]; len(lists) != 5 || !strings.Contains(lists[0], "heavy") {
		t.Errorf("the page has the top keys of %d rules, want 5, and the heavy key in the first", len(lists))
	}
	if strings.Index(text, `id="all"`) > strings.Index(text, `id="overrides"`) {
		t.Error("the kill switch is below the lists")
	}
	s.want(page, fmt.Sprintf("only the first %d rules", len(s.node.TopKeys())))
	s.want(page, `href="./?top=api063#top"`)
	s.want(s.send("GET", "/?top=api063", nil), `class="columns" data-rule="api063"`)
}
