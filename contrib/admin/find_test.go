package admin_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// A database has the plan of the customer acme, whose key is their name.
type database struct {
	plan  *bucket.Rule
	fault func(context.Context) error // if set, each query calls it first
	log   bytes.Buffer                // of the page
}

func (db *database) find(ctx context.Context, name string) ([]admin.Bucket, error) {
	if db.fault != nil {
		if err := db.fault(ctx); err != nil {
			return nil, err
		}
	}
	if name != "acme" {
		return nil, errors.New("no such customer")
	}
	return []admin.Bucket{{Rule: db.plan, Key: name}}, nil
}

// withDatabase runs a test on a page with Find. acme is on gold, and has used 5,000 tokens.
func withDatabase(t *testing.T, test func(s *server, db *database)) {
	withQuotas(t, func(s *server, _, gold *bucket.Rule) {
		db := &database{plan: gold}
		h, err := admin.New(s.node, admin.Options{
			Rules: func() []*bucket.Rule { return s.rules }, Find: db.find,
			Authorize: func(*http.Request) bool { return true }, Log: slog.New(slog.NewTextHandler(&db.log, nil)),
		})
		setup.Must(s, err)
		s.handler = http.StripPrefix("/shoal", h)
		s.use(gold, "acme", 5000)
		test(s, db)
	})
}

func TestFindKnowsThePlanOfAKey(t *testing.T) {
	withDatabase(t, func(s *server, db *database) {
		const card = "api@gold plain: 5,000 of 100,000 used"
		s.wantCards(s.browse("/peek", formIn(s.send("GET", "/", nil), `id="top"`, "peek", "exact", "acme")), card)
		s.wantCards(s.lookUp("acme"), card)
		s.wantNot(s.browse("/peek", form("field:customer", "acme", "rule", "api")), `id="plan"`)
		s.want(s.browse("/peek", form("field:customer", "acme")), "Not checked: limits that count by key.") // search
		s.rules = s.rules[:3]
		s.wantNot(s.browse("/peek", form("field:customer", "acme")), "Not checked")
		s.use(db.plan, "sk_123", 5000)
		s.want(s.lookUp("sk_123"), planQuestion)

		for _, field := range []string{"exact", "key", "field:customer"} {
			w := s.ask("POST", "/limit", form("rule", "api@free", field, "acme", "limit", "9000/month calendar", "until", "1h"))
			if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "the customer has api@gold, and not api@free") {
				s.Errorf("a raise on the wrong plan by %s = %d %s, want 409", field, w.Code, w.Body)
			}
		}

		s.rules = append(s.rules, db.plan.LowPriority(95))
		s.wantCards(s.lookUp("acme"), "api@gold bad", card)
	})
}

func TestFaultsOfFind(t *testing.T) {
	for name, tt := range map[string]struct {
		cause func(db *database)
		want  string
	}{
		"a locked table": {func(db *database) {
			db.fault = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		}, "hasn't found the customer within 5s"},
		"a query that ignores its context": {func(db *database) {
			db.fault = func(context.Context) error { time.Sleep(time.Minute); return errors.New("too late") }
		}, "hasn't found the customer within 5s"},
		"a nil rule": {func(db *database) { db.plan = nil }, "Find returned a nil Rule"},
		"a panic":    {func(db *database) { db.fault = func(context.Context) error { panic("no plans") } }, "has panicked: no plans"},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, func(s *server, db *database) {
				defer time.Sleep(time.Minute) // for the queries that the page has abandoned
				acme := form("field:customer", "acme")
				page := s.browse("/peek", acme)
				tt.cause(db)

				start := time.Now()
				page = s.confirm("/mode", formIn(page, `id="all"`, "mode", "mode", "off", "until", "1h"))
				s.wantResult(page, "good", "Kill switch")
				s.wantResult(s.confirm("/end", formIn(page, `id="switch"`, "end", "id", s.lastOverride().ID)), "good", "has ended")
				if took := time.Since(start); took > 0 {
					s.Errorf("the kill switch has waited %v", took)
				}

				s.wantResult(s.browse("/peek", acme), "bad", tt.want)
				s.want(s.lookUp("acme"), planQuestion)
				if took := time.Since(start); took > 6*time.Second {
					s.Errorf("a lookup by name and one by key took %v, want at most 6 s", took)
				}
			})
		})
	}
}

func TestNotesNameTheCustomer(t *testing.T) {
	withDatabase(t, func(s *server, db *database) {
		for note, want := range map[string]string{
			"acme-labs reported abuse": "acme: acme-labs reported abuse", "Acme: abuse": "Acme: abuse", "acme": "acme", "": "acme",
		} {
			time.Sleep(time.Second)
			s.ask("POST", "/block", form("rule", "api", "field:customer", "acme", "until", "1h", "note", note))
			if got := s.lastOverride().Note; got != want {
				s.Errorf("the note %q has become %q, want %q", note, got, want)
			}
		}
		for _, path := range []string{"/block", "/unblock", "/give", "/reset"} {
			db.log.Reset()
			s.ask("POST", path, form("rule", "api", "key", "acme", "tokens", "1", "until", "1h", "note", "outage"))
			if !strings.Contains(db.log.String(), `note="acme: outage"`) {
				s.Errorf("the log of %s lacks the customer: %s", path, &db.log)
			}
		}
	})
}
