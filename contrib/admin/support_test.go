package admin_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/outgoing"
)

// withPlans runs a test on Saturday, 1 January 2000, with three plans. The first is that of take.
func withPlans(t *testing.T, test func(s *server)) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		s.rules = []*bucket.Rule{
			bucket.MustRule("api@free", "5000/second; quota = 1000/month calendar"),
			bucket.MustRule("api@gold", "9000/second burst 20000; quota = 100000/month calendar"),
			bucket.MustRule("api@trial", "5/hour"),
		}
		test(s)
	})
}

func (s *server) use(rule *bucket.Rule, key string, tokens int64) {
	s.Helper()
	if d, err := s.node.Take(s.Context(), rule, key, tokens); err != nil || !d.Allowed {
		s.Fatalf("%+v, %v", d, err)
	}
}

func (s *server) wantEffects(w *httptest.ResponseRecorder, want ...string) {
	s.Helper()
	var got struct{ Effects []string }
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || !slices.Equal(got.Effects, want) {
		s.Errorf("got %s, want the effects %q", w.Body, want)
	}
}

func (s *server) wantNot(w *httptest.ResponseRecorder, text string) {
	s.Helper()
	if strings.Contains(w.Body.String(), text) {
		s.Errorf("the response has %q", text)
	}
}

func TestNoChangeRefillsAKey(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[2], "tom", 5)
		w := s.ask("POST", "/limit", form("rule", "api@trial", "all", "keys", "limit", "5/day", "until", "1h"))
		s.want(w, "is not one of its limits; change only the count and the burst of 5 per 1 hour")
		if w.Code != 400 || len(s.node.Overrides()) > 0 {
			s.Errorf("status %d, overrides %v", w.Code, s.node.Overrides())
		}

		s.use(s.rules[0], "acme", 1000)
		s.ask("POST", "/limit", form("rule", "api@free", "all", "keys", "limit", "2000/month calendar", "until", "1h"))
		if d := s.take("acme"); !d.Allowed || d.Remaining != 999 {
			s.Errorf("%+v", d)
		}
	})
}

func TestOtherLimitsStay(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[0], "acme", 1000)
		s.wantEffects(s.ask("POST", "/limit", form("rule", "api@free", "all", "keys", "limit", "10/second", "until", "1h")),
			"api@free: from 5,000 per second to 10 per second; 1,000 per calendar month (quota) stays.")
		time.Sleep(time.Minute)
		if s.take("acme").Allowed {
			s.Error("the quota is gone")
		}
	})
}

// The confirmation prompt and the result agree on each plan, even where the change has no effect.
func TestEffectsOnEachPlan(t *testing.T) {
	withPlans(t, func(s *server) {
		s.wantEffects(s.ask("POST", "/limit", form("rule", "api@gold", "all", "keys", "count:9000 per 1 second burst 20000", "8000", "until", "1h")),
			"api@gold: from 9,000 per second burst 20,000 to 8,000 per second burst 20,000; 100,000 per calendar month (quota) stays.")
		change := form("rule", "api", "all", "keys", "limit", "7/second", "until", "1h")
		want := []string{
			"api@free: from 5,000 per second to 7 per second; 1,000 per calendar month (quota) stays.",
			"api@gold: no effect while a stronger override is in force.",
			"api@trial: no effect, because it has no such limit.",
		}
		s.want(s.browse("/limit", change), strings.Join(want, "</li><li>"))
		s.wantEffects(s.ask("POST", "/limit", change), want...)
		s.want(s.ask("POST", "/limit", change), "This has ended: all keys have 7 per second until Sat 1 Jan 2000, 01:00 UTC")
	})
}

func TestTwiceTheQuotaUntilMonday(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[0], "acme", 1000)
		s.use(s.rules[0], "initech", 1000)
		const field = "count:quota = 1000 per 1 month calendar"
		s.want(s.browse("/peek", form("key", "acme", "field:plan", "free")), `name="`+field+`"`)
		s.want(s.browse("/limit", form("rule", "api@free", "key", "acme", field, "2000", "until", "1h")), "from 1,000 per calendar month (quota) to 2,000")
		s.want(s.ask("POST", "/limit", form("rule", "api@free", "key", "acme", field, "2000", "count:5000/second", "", "until", "2000-01-03", "note", "Acme")),
			"api@free: one key has 2,000 per calendar month (quota) until Mon 3 Jan 2000, 23:59 UTC. It took effect on 1 replica.")
		time.Sleep(3*bucket.Day - time.Minute)
		if !s.take("acme").Allowed || s.take("initech").Allowed {
			s.Error("on Monday, not only acme has more")
		}
		s.wantNot(s.ask("POST", "/peek", form("key", "initech")), "Acme")
		time.Sleep(2 * time.Minute)
		if s.take("acme").Allowed {
			s.Error("acme has more on Tuesday")
		}
		s.want(s.ask("GET", "/", nil), "1 ended in the last week")
	})
}

func TestEndInThePastGetsNoQuestion(t *testing.T) {
	withPlans(t, func(s *server) {
		s.wantResult(s.browse("/block", form("rule", "api", "key", "eve", "until", "1999-12-31")), "bad", "must be in the future")
	})
}

func TestGiveTokensBack(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[0], "acme", 1000)
		time.Sleep(time.Minute)
		give := form("rule", "api@free", "key", "acme", "tokens", "300")
		want := []string{"Per second: from 0 used to 0.", "Per calendar month (quota): from 1,000 used to 700."}
		s.want(s.browse("/give", give), strings.Join(want, "</li><li>"))
		s.wantEffects(s.ask("POST", "/give", give), want...)
		s.ask("POST", "/mode", form("rule", "api", "all", "keys", "mode", "off", "until", "1h"))
		s.want(s.ask("POST", "/give", give), "is off for this key")
	})
}

// A release has dropped the limit or the rule that an override names.
func TestOverrideThatDoesNotFit(t *testing.T) {
	withPlans(t, func(s *server) {
		s.ask("POST", "/limit", form("rule", "api@trial", "all", "keys", "limit", "9/hour", "until", "1h"))
		s.wantNot(s.ask("GET", "/overrides", nil), "Warning")
		s.rules[2] = bucket.MustRule("api@trial", "5/day")
		s.want(s.ask("GET", "/", nil), "No effect at this replica under api@trial")
		s.want(s.ask("POST", "/peek", form("key", "tom")), "No effect at this replica under api@trial")
		s.rules = s.rules[:2]
		s.want(s.ask("GET", "/overrides", nil), "knows no rule with that name")
	})
}

func TestLookUpShowsExceptions(t *testing.T) {
	withPlans(t, func(s *server) {
		exception.AttachTables(s.rules[0], exception.NewTable([]exception.Exception{{Key: "10.0.0.0/8", Change: bucket.Change{Mode: bucket.Off, HasMode: true}}}), nil)
		s.want(s.browse("/peek", form("key", "10.1.2.3")), "<b>Exception</b>: mode off")
		s.wantNot(s.browse("/peek", form("key", "11.1.2.3")), "<b>Exception</b>")
		s.want(s.ask("GET", "/", nil), "1 exception in the rules file")
		s.want(s.browse("/mode", form("rule", "api", "all", "keys", "mode", "shadow", "until", "1h")), "Exceptions in the rules file take precedence")
	})
}

// Denials come first, then what fills some plan, then the other usage.
func TestOrderOfALookUp(t *testing.T) {
	withPlans(t, func(s *server) {
		search, moreSlots := bucket.MustRule("search", "1/day"), bucket.MustRule("jobs@large", "5 concurrent")
		s.rules = append(s.rules, bucket.MustRule("idle", "9/day"), bucket.MustRule("export", "9/day"), search, bucket.MustRule("jobs@basic", "2 concurrent"), moreSlots)
		s.use(s.rules[1], "acme", 2000)
		s.use(s.rules[4], "acme", 1)
		s.use(search, "acme", 1)
		for range 3 {
			_, _, _ = s.node.AcquireLease(s.Context(), moreSlots, "acme", time.Hour)
		}
		page := s.browse("/peek", form("key", "acme"))
		s.wantCards(page, "search bad: Denied", "api warn: 2,000 used. That fills 1 of 3 plans: free.", "jobs warn: 3 used. That fills 1 of 2 plans: basic.", "export plain: 1 of 9 used", "idle plain: No usage")
		s.wantNot(page, "own limit")
		s.wantResult(s.confirm("/reset", formIn(page, `data-rule="jobs"`, "reset")), "good", "leases have ended")
	})
}

func TestFindKnowsThePlan(t *testing.T) {
	withPlans(t, func(s *server) {
		page := serverOn(s.T, s.node, admin.Options{
			Rules: func() []*bucket.Rule { return s.rules },
			Find: func(context.Context, string) ([]admin.Bucket, error) {
				return []admin.Bucket{{Rule: s.rules[1], Key: "192.0.2.7"}}, nil
			},
		})
		w := page.ask("POST", "/peek", form("field:customer", "Acme Inc.", "field:address", "192.0.2.7"))
		s.want(w, "api@gold")
		s.wantNot(w, "api@free")
	})
}

func TestPlansHaveTheirOwnCounters(t *testing.T) {
	withPlans(t, func(s *server) {
		s.take("acme")
		if w := s.ask("GET", "/rules", nil); strings.Count(w.Body.String(), `"Allowed":1,`) != 1 {
			s.Errorf("%s", w.Body)
		}
	})
}

// A top key can be looked up and changed, even if a function chose its rule.
func TestTopKeyUnderAnUnknownRule(t *testing.T) {
	withPlans(t, func(s *server) {
		tenant := bucket.MustRule("tenant", "100/second; 10/day calendar")
		s.use(tenant, "acme", 8)
		s.want(s.ask("GET", "/", nil), `<span class="tag warn">80 %</span><span class="note">8 of 10 per calendar day`)
		s.want(s.browse("/peek", form("rule", "tenant", "exact", "acme")), "8 used. That leaves 2 if the customer still has 10 per calendar day.")
		s.wantEffects(s.ask("POST", "/limit", form("rule", "tenant", "exact", "acme", "limit", "20/day calendar", "until", "1h")),
			"tenant: 20 per calendar day replaces the customer's limit, whether that is lower or higher.")
		s.want(s.ask("GET", "/", nil), `<span class="tag plain">40 %</span>`)
	})
}

func TestUnblockEndsBothKindsOfBlocks(t *testing.T) {
	withPlans(t, func(s *server) {
		_, err := s.node.Override(s.Context(), cluster.Override{Rule: "api", Key: "eve", Block: true, Until: time.Now().Add(time.Hour), By: "ann"})
		if blockErr := s.node.Block(s.Context(), s.rules[0], "eve", time.Hour); err != nil || blockErr != nil {
			s.Fatal(err, blockErr)
		}
		w := s.ask("POST", "/unblock", form("rule", "api", "key", "eve"))
		if !s.take("eve").Allowed {
			s.Errorf("still blocked after %s", w.Body)
		}
	})
}

func TestResetSaysWhichBlocksEnd(t *testing.T) {
	const ends, stays, mayEnd = "This ends a ban that the service has set, with 2 h left.", "This stays, until you unblock the key", "If the service has also banned"
	for block, want := range map[string][]string{"": {ends}, "1h": {ends, stays}, "3h": {stays, mayEnd}} {
		withPlans(t, func(s *server) {
			eve := form("rule", "api@free", "key", "eve", "until", block)
			s.take("eve")
			s.wantNot(s.browse("/reset", eve), "a ban")
			s.ask("POST", "/block", eve) // refused without an end
			setup.Must(s, s.node.Block(s.Context(), s.rules[0], "eve", 2*time.Hour))
			question, result := s.browse("/reset", eve), s.confirm("/reset", eve)
			for _, text := range want {
				s.want(question, text)
				s.want(result, text)
			}
			if got := s.take("eve").Allowed; got != (block == "") {
				s.Errorf("with a block of %q, take() after the reset is allowed: %t", block, got)
			}
		})
	}
}

func TestLongerOfTwoBlocksCounts(t *testing.T) {
	withPlans(t, func(s *server) {
		eve := form("rule", "api@free", "key", "eve", "until", "1h", "tokens", "1")
		s.take("eve")
		s.ask("POST", "/block", eve)
		setup.Must(s, s.node.Block(s.Context(), s.rules[0], "eve", 30*bucket.Day))
		for _, path := range []string{"/peek", "/give"} {
			s.want(s.ask("POST", path, eve), "The key is blocked for 30 days.")
		}
		question := s.browse("/unblock", eve)
		s.want(question, "This ends: one key is blocked until")
		s.want(question, "This ends a ban that the service has set, with 30 days left.")
	})
}

// The service bans a key while the operator reads a question that doesn't name that ban.
func TestNewBanBringsANewQuestion(t *testing.T) {
	for _, path := range []string{"/reset", "/unblock"} {
		for _, earlierBan := range []time.Duration{0, time.Hour} {
			withPlans(t, func(s *server) {
				ban := func(d time.Duration) {
					setup.Must(s, s.node.Block(s.Context(), s.rules[0], "eve", d))
				}
				s.take("eve")
				if earlierBan > 0 {
					ban(earlierBan)
				}
				first := press(s.browse(path, form("rule", "api@free", "key", "eve")), "confirmed")
				ban(bucket.Day)
				page := s.browse(path, first)
				s.wantResult(page, "warn", "Nothing has changed: the key was blocked after you were asked")
				s.want(page, "This ends a ban that the service has set, with 24 h left.")
				s.wantResult(s.browse(path, first), "bad", "was refused")
				if s.take("eve").Allowed {
					s.Errorf("%s has ended a ban that its question didn't name", path)
				}
				time.Sleep(time.Minute)
				s.wantResult(s.browse(path, press(page, "confirmed")), "good", "It took effect")
			})
		}
	}
}

// A grant for an hour ends the one for a month, and the operator learns that in time.
func TestQuestionNamesWhatWouldEnd(t *testing.T) {
	withPlans(t, func(s *server) {
		limit := func(key, text, until string) url.Values {
			return form("rule", "api@free", "key", key, "limit", text, "until", until)
		}
		s.ask("POST", "/limit", limit("acme", "5000/month calendar", "720h"))
		s.want(s.browse("/limit", limit("acme", "2000/month calendar", "1h")), "This ends: one key has 5,000 per calendar month until Mon 31 Jan")
		s.wantNot(s.browse("/limit", limit("acme", "9/second", "1h")), "This ends")
		s.wantNot(s.browse("/limit", limit("initech", "2000/month calendar", "1h")), "This ends")

		block := form("rule", "api", "key", "acme", "until", "1h")
		s.ask("POST", "/mode", form("rule", "api", "key", "acme", "mode", "shadow", "until", "1h"))
		s.wantNot(s.browse("/block", block), "This ends")
		s.ask("POST", "/block", block)
		s.want(s.browse("/block", block), "This ends: one key is blocked")
	})
}

// Plans have different limits, so the first plan can't stand for the others.
func TestGiveNeedsThePlan(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[0], "tom", 5)
		s.use(s.rules[2], "tom", 5)
		s.want(s.ask("POST", "/give", form("rule", "api", "key", "tom", "tokens", "1")), "one of api@free, api@gold, api@trial")
		s.want(s.ask("POST", "/give", form("rule", "api", "key", "tom", "tokens", "1", "field:plan", "free")), "from 5 used to 4.")
		s.want(s.ask("POST", "/reset", form("rule", "api@trial", "key", "tom")), "Per hour: from 5 used to 0.")
	})
}

func TestPlansWithTheSameLimits(t *testing.T) {
	withPlans(t, func(s *server) {
		s.rules = append(s.rules, bucket.MustRule("api", "5/hour"))
		s.use(s.rules[2], "tom", 5)
		s.ask("POST", "/mode", form("rule", "api@trial", "all", "keys", "mode", "off", "until", "1h"))
		tom := form("rule", "api", "text", s.rules[3].Text(), "exact", "tom", "tokens", "1") // as the page sends it
		s.wantResult(s.confirm("/give", tom), "good", "1 token back")
		s.wantResult(s.confirm("/reset", tom), "good", "all its tokens")
	})
}

// A short correction hides a long mistake only for a while.
func TestQuestionNamesWhatComesBack(t *testing.T) {
	withPlans(t, func(s *server) {
		change := func(limit, until string) url.Values {
			return form("rule", "api@free", "key", "acme", "limit", limit, "until", until)
		}
		s.ask("POST", "/limit", change("700/second; quota = 20000/month calendar", "96h"))
		s.want(s.browse("/limit", change("quota = 1100/month calendar", "48h")), "Afterwards this applies again")
		s.wantNot(s.browse("/limit", change("quota = 1100/month calendar", "100h")), "Afterwards this applies again")
	})
}

func TestBlockUnderALimitOnRunningRequests(t *testing.T) {
	s := newServer(t)
	s.ask("POST", "/block", form("rule", "slots", "key", "alice", "until", "1h"))
	s.want(s.ask("POST", "/peek", form("key", "alice")), "Denied. The key is blocked")
}

func TestKillSwitchSaysWhatItSpares(t *testing.T) {
	s := newServer(t)
	s.rules = append(s.rules, bucket.MustRule("sms", "1/hour; policy deny"))
	client := http.Client{Transport: &outgoing.Transport{Limiter: s.node, Rule: bucket.MustRule("provider", "0/hour")}}
	_, _ = client.Get("http://provider.example/")
	off := form("all", "rules", "mode", "off", "until", "1h")
	for _, w := range []*httptest.ResponseRecorder{s.browse("/mode", off), s.ask("POST", "/mode", off)} {
		s.want(w, "jobs that wait for their turn")
		s.want(w, "login: from mode enforce to off")
		s.wantNot(w, "stronger override")
		s.wantNot(w, "Counting stops")
		for _, name := range []string{"slots", "sms", "provider"} {
			s.want(w, name+": not affected, and stays in mode enforce.")
		}
	}
	s.want(s.ask("GET", "/", nil), degraded)
	for _, name := range []string{"slots", "sms", "provider"} {
		shadow := form("rule", name, "all", "keys", "mode", "shadow", "until", "1h")
		s.want(s.browse("/mode", shadow), "Counting stops at each limit")
		s.want(s.browse("/mode", shadow), name+": from mode enforce to shadow")
		s.want(s.ask("POST", "/mode", shadow), name+": from mode enforce to shadow")
	}
}

func TestOverrideForAnUnusedKeySaysSo(t *testing.T) {
	s := newServer(t)
	s.take("203.0.113.7")
	for _, path := range []string{"/block", "/limit", "/mode"} {
		change := func(key string) url.Values {
			return form("rule", "login", "key", key, "limit", "1/hour", "mode", "shadow", "until", "1h")
		}
		s.want(s.browse(path, change("203.0.113.0/24")), "write an exception")
		s.want(s.ask("POST", path, change("203.0.113.0/24")), "this key has no usage")
		s.wantNot(s.ask("POST", path, change("203.0.113.7")), "no usage")
	}
}
