package admin_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// Ann reads a question, and Bob changes something before she confirms.
func TestConfirmDoesWhatItsQuestionSaid(t *testing.T) {
	acme := func(pairs ...string) url.Values { return form(append(pairs, "rule", "api@free", "key", "acme")...) }
	raise := func(count, until string) url.Values { return acme("limit", count+"/month calendar", "until", until) }
	forAll := func(count string) url.Values {
		return form("rule", "api@free", "all", "keys", "limit", count+"/month calendar", "until", "1h")
	}
	post := func(path string, f url.Values) func(*server) { return func(s *server) { s.ask("POST", path, f) } }
	edit := func(s *server) { s.rules[0] = bucket.MustRule("api@free", "quota = 9000/month calendar") }
	for name, tt := range map[string]struct {
		earlier, bob func(*server)
		path         string
		ann          url.Values
		again        string // a part of the new question, or "" if the first one holds
	}{
		"a higher raise":        {nil, post("/limit", raise("9000", "1h")), "/limit", raise("2000", "1h"), "from 9,000 per calendar month"},
		"a raise for all keys":  {nil, post("/limit", forAll("9000")), "/limit", raise("2000", "1h"), "from 9,000 per calendar month"},
		"an edited rule":        {nil, edit, "/limit", forAll("2000"), "from 9,000 per calendar month"},
		"an extended raise":     {post("/limit", raise("1500", "1h")), post("/limit", raise("1500", "720h")), "/limit", raise("2000", "1h"), "until Mon 31 Jan"},
		"a longer block":        {nil, post("/block", acme("until", "720h")), "/block", acme("until", "1h"), "This ends: one key is blocked"},
		"another, short block":  {post("/block", acme("until", "720h")), post("/block", acme("until", "1h")), "/unblock", acme(), "until Sat 1 Jan"},
		"more usage":            {nil, func(s *server) { s.take("acme") }, "/limit", raise("2000", "1h"), ""},
		"another key's raise":   {nil, post("/limit", form("rule", "api@free", "key", "globex", "limit", "9000/month calendar", "until", "1h")), "/limit", raise("2000", "1h"), ""},
		"a raise, then a reset": {nil, post("/limit", raise("9000", "1h")), "/reset", acme(), ""},
		"before a kill switch":  {nil, post("/limit", forAll("9000")), "/mode", form("all", "rules", "mode", "off", "until", "1h"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			withQuotas(t, func(s *server, free, _ *bucket.Rule) {
				s.use(free, "acme", 900)
				if tt.earlier != nil {
					tt.earlier(s)
				}
				page := s.browse(tt.path, tt.ann)
				time.Sleep(time.Second)
				tt.bob(s)
				if tt.again != "" {
					before := fmt.Sprint(s.node.Overrides())
					page = s.browse(tt.path, press(page, "confirmed"))
					s.wantResult(page, "warn", "Nothing has changed: the rule or its overrides were changed after you were asked.")
					s.want(page, tt.again)
					if after := fmt.Sprint(s.node.Overrides()); after != before {
						s.Fatalf("the overrides have changed from %s to %s", before, after)
					}
				}
				s.wantResult(s.browse(tt.path, press(page, "confirmed")), "good", "It took effect")
			})
		})
	}
}

// Ann and Bob answer the same ticket. The customer must not get the tokens twice.
func TestConfirmAfterAnotherRefund(t *testing.T) {
	acme := form("rule", "api@free", "key", "acme", "tokens", "100")
	for path, again := range map[string]string{"/give": "from 800 used to 700", "/reset": "from 800 used to 0"} {
		t.Run(path, func(t *testing.T) {
			withQuotas(t, func(s *server, free, _ *bucket.Rule) {
				s.use(free, "acme", 900)
				page := s.browse(path, acme)
				s.ask("POST", "/give", acme)
				page = s.browse(path, press(page, "confirmed"))
				s.wantResult(page, "warn", "Nothing has changed: the key got tokens back after you were asked.")
				s.want(page, again)

				s.use(free, "acme", 1) // the customer's own requests bring no further question
				s.wantResult(s.browse(path, press(page, "confirmed")), "good", "It took effect")
			})
		})
	}
}

func TestConfirmWhileTheDatabaseIsStopped(t *testing.T) {
	withDatabase(t, func(s *server, db *database) {
		question := s.browse("/give", form("rule", "api", "field:customer", "acme", "tokens", "10"))
		db.fault = func(context.Context) error { return errors.New("connection refused") }
		s.wantResult(s.browse("/give", press(question, "confirmed")), "bad", "Nothing has changed: customer: connection refused.")
	})
}

// A frozen replica holds the only click, and serves it when it thaws, with or without its partitions.
func TestHeldClickSaysWhetherItHasRun(t *testing.T) {
	sim.Long(t)
	for _, frozen := range []time.Duration{time.Second, 4 * time.Second, 8 * time.Second, 40 * time.Second} {
		for owner := range 2 {
			t.Run(fmt.Sprint(frozen, ", owner ", owner), func(t *testing.T) {
				sim.RunReplicas(t, 3, func(c *sim.Cluster) {
					pages := pagesOf(c)
					s, key := pages[0], pages[0].keyOwnedBy(c.Replicas[owner])
					s.use(s.rules[0], key, 1000)
					question := s.browse("/give", form("rule", "quota", "key", key, "tokens", "100"))
					time.Sleep(time.Second)
					c.Replicas[1].Pause()
					time.Sleep(frozen)
					c.Replicas[1].Resume()
					link := pages[1].submit("/give", press(question, "confirmed"))
					c.Settle()
					page := s.send("GET", link, nil)
					_, text := resultOf(page)
					want := "Nothing has changed"
					if strings.Contains(page.Body.String(), "900 of 1,000 used") {
						want = "100 tokens back"
					}
					if !strings.Contains(text, want) {
						c.Errorf("after a freeze of %v, the result is %q, want %q", frozen, text, want)
					}
				})
			})
		}
	}
}
