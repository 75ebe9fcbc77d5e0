package admin_test

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/admin"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// state describes what the actions on acme's bucket can change.
func (s *server) state() string {
	usage, _ := s.node.Usage(s.Context(), s.rules[0], "acme")
	return fmt.Sprint(usage.Limits[1].Used, s.node.Overrides())
}

// Whatever the operator does after Confirm changes nothing, and tells them that they have confirmed.
func TestEachActionTakesEffectOnce(t *testing.T) {
	key := func(pairs ...string) url.Values { return form(append(pairs, "rule", "api@free", "key", "acme")...) }
	for _, tt := range []struct {
		path string
		form url.Values
	}{
		{"/give", key("tokens", "100")},
		{"/reset", key()},
		{"/block", key("until", "1h")},
		{"/unblock", key()},
		{"/limit", key("limit", "2000/month calendar", "until", "1h")},
		{"/mode", key("mode", "shadow", "until", "1h")},
		{"/mode", form("all", "rules", "mode", "shadow", "until", "1h")},
		{"/end", form()},
	} {
		withPlans(t, func(s *server) {
			s.use(s.rules[0], "acme", 900)
			if tt.path == "/end" || tt.path == "/unblock" {
				s.ask("POST", "/block", key("until", "1h"))
				tt.form.Set("id", s.lastOverride().ID)
			}
			question := s.submit(tt.path, tt.form)
			page, before := s.send("GET", question, nil), s.state()
			result := s.submit(tt.path, press(page, "confirmed"))
			if s.state() == before {
				s.Errorf("%s has changed nothing", tt.path)
			}

			// A repeat would now undo what a colleague and the customer have done.
			s.endAll("")
			s.endAll("api")
			s.endAll("api@free")
			s.use(s.rules[0], "acme", 50)
			time.Sleep(time.Minute)
			before = s.state()
			s.wantResult(s.send("GET", result, nil), "good", "It took effect on 1 replica.")
			s.wantResult(s.send("GET", question, nil), "plain", "already")
			s.wantResult(s.browse(tt.path, press(page, "confirmed")), "plain", "already")
			s.wantResult(s.browse(tt.path, press(page, "canceled")), "plain", "already")
			s.ask("POST", tt.path, press(page, "confirmed")) // as from "Copy as cURL", without Accept
			if after := s.state(); after != before {
				s.Errorf("%s: repeats have changed %s to %s", tt.path, before, after)
			}
		})
	}
}

// Back and Confirm after Cancel changes nothing, even for the actions that need no other replica.
func TestCanceledUrgentActionStaysCanceled(t *testing.T) {
	withPlans(t, func(s *server) {
		s.ask("POST", "/block", form("rule", "api", "key", "acme", "until", "1h"))
		before := s.state()
		for path, f := range map[string]url.Values{"/mode": form("all", "rules", "mode", "off", "until", "1h"), "/end": form("id", s.lastOverride().ID)} {
			question := s.submit(path, f)
			page := s.send("GET", question, nil)
			s.wantResult(s.browse(path, press(page, "canceled")), "plain", "Canceled. But")
			s.wantResult(s.send("GET", question, nil), "plain", "Canceled.")
			s.wantResult(s.browse(path, press(page, "confirmed")), "plain", "Canceled.")
		}
		if after := s.state(); after != before {
			s.Errorf("the state has changed from %s to %s", before, after)
		}
	})
}

func TestQuestionThatCanNoLongerBeConfirmed(t *testing.T) {
	give := form("rule", "api@free", "key", "acme", "tokens", "100")
	for name, tt := range map[string]struct {
		before     func(s *server, confirmed url.Values)
		tone, want string
	}{
		"canceled": {func(s *server, f url.Values) { s.browse("/give", form("canceled", f.Get("confirmed"))) }, "plain", "Canceled."},
		"expired":  {func(*server, url.Values) { time.Sleep(13 * time.Hour) }, "bad", "can't tell"},
		"unissued": {func(_ *server, f url.Values) { f.Set("confirmed", "yes") }, "bad", "can't tell"},
		"refused": {func(s *server, f url.Values) {
			s.ask("POST", "/mode", form("rule", "api", "all", "keys", "mode", "off", "until", "1h"))
			s.wantResult(s.browse("/give", f), "bad", "is off for this key")
			s.endAll("api")
		}, "bad", "was refused"},
	} {
		t.Run(name, func(t *testing.T) {
			withPlans(t, func(s *server) {
				s.use(s.rules[0], "acme", 900)
				confirmed := press(s.browse("/give", give), "confirmed")
				tt.before(s, confirmed)
				before := s.state()
				for range 3 {
					s.wantResult(s.browse("/give", confirmed), tt.tone, tt.want)
				}
				if after := s.state(); after != before {
					s.Errorf("the state has changed from %s to %s", before, after)
				}
			})
		})
	}
}

// A double click makes the browser abandon the first request.
func TestConfirmedActionOutlivesItsRequest(t *testing.T) {
	withPlans(t, func(s *server) {
		s.use(s.rules[0], "acme", 1000)
		confirmed := press(s.browse("/give", form("rule", "api@free", "key", "acme", "tokens", "10")), "confirmed")
		handler := s.handler
		s.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			abandoned, cancel := context.WithCancel(r.Context())
			cancel()
			handler.ServeHTTP(w, r.WithContext(abandoned))
		})
		s.submit("/give", confirmed)
		if !s.take("acme").Allowed {
			s.Error("the key got no tokens back")
		}
	})
}

func TestLinksHideTheKey(t *testing.T) {
	const key = "sk_live_51Habc"
	s := serverOn(t, newServer(t).node, admin.Options{})
	httpmw.New(s.node, httpmw.Hashed(httpmw.Header("X-API-Key"))).Rule("search", "5/hour")
	block := form("rule", "search", "field:header X-Api-Key", key, "until", "1h")
	links := []string{s.submit("/peek", form("field:header X-Api-Key", key)), s.submit("/block", block)}
	links = append(links, s.submit("/block", press(s.browse("/block", block), "confirmed")))
	for _, link := range links {
		s.want(s.send("GET", link, nil), key)
		decoded, _ := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(link, "/?view="))
		if strings.Contains(link+string(decoded), key) {
			t.Errorf("the link %s has the key", link)
		}
		// An operator finds the link in a proxy's log, or in the history of yesterday's session.
		for _, other := range []string{"", "shoal-admin=another"} {
			page := s.ask("GET", link, nil, "Cookie", other)
			s.wantResult(page, "plain", "only in the browser that made it")
			s.wantNot(page, key)
		}
		s.wantResult(s.send("GET", link[:len(link)-5], nil), "plain", "only in the browser that made it")
	}
	if got := s.ask("GET", "/", nil).Header().Get("Set-Cookie"); !strings.Contains(got, "HttpOnly; Secure; SameSite=Lax") || strings.Contains(got, "Expires") {
		t.Errorf("Set-Cookie = %q, want a secure session cookie", got)
	}
}

// Without a link, the page is the response to the POST, and a reload sends the form again.
func TestViewWithoutALink(t *testing.T) {
	var long strings.Builder
	for range 300 {
		long.WriteString(rand.Text())
	}
	for key, cookie := range map[string]string{"acme": "", long.String(): cookie} {
		withPlans(t, func(s *server) {
			s.use(s.rules[0], key, 900)
			header := []string{"Accept", "text/html", "Cookie", cookie}
			confirmed := press(s.ask("POST", "/give", form("rule", "api@free", "key", key, "tokens", "100"), header...), "confirmed")
			first, reloaded := s.ask("POST", "/give", confirmed, header...), s.ask("POST", "/give", confirmed, header...)
			s.wantResult(first, "good", "100 tokens back")
			s.wantResult(reloaded, "plain", "has taken effect once")
			s.want(reloaded, "800 used")
			if got := first.Header().Get("Cache-Control"); got != "no-store" {
				s.Errorf("Cache-Control = %q, want no-store", got)
			}
		})
	}
}

// pagesOf returns the pages of all replicas. The first of their rules is a quota, and the second has slots.
func pagesOf(c *sim.Cluster) (pages []*server) {
	for _, r := range c.Replicas {
		pages = append(pages, pageOf(c, r))
	}
	return pages
}

func pageOf(c *sim.Cluster, r *sim.Replica) *server {
	rules := []*bucket.Rule{bucket.MustRule("quota", "1000/month calendar"), bucket.MustRule("exports", "2 concurrent")}
	s := serverOn(c.T, r.Node, admin.Options{Rules: func() []*bucket.Rule { return rules }})
	s.rules = rules
	return s
}

func (s *server) keyOwnedBy(r *sim.Replica) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("key-", i); s.node.Locate(s.rules[0], key).Owner == r.Name() {
			return key
		}
	}
}

// The replica that gets the first click crashes at once, with the claims that only it has.
func TestCrashAfterConfirm(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		pages := pagesOf(c)
		key := pages[1].keyOwnedBy(c.Replicas[1])
		pages[1].use(pages[1].rules[0], key, 900)
		var confirmed []url.Values
		for range 12 {
			confirmed = append(confirmed, press(pages[1].browse("/give", form("rule", "quota", "key", key, "tokens", "10")), "confirmed"))
		}
		time.Sleep(time.Second)
		for _, f := range confirmed {
			pages[1].use(pages[1].rules[0], key, 11) // if the usage fell, the next Confirm would ask again
			pages[0].submit("/give", f)
		}
		c.Kill(c.Replicas[0])
		c.Settle()
		for _, f := range confirmed {
			page := pages[2].browse("/give", f)
			pages[2].wantResult(page, "plain", "has taken effect once")
			pages[2].want(page, "912 used")
		}
	})
}

// A frozen replica holds a click on Confirm. The operator clicks again, and then the replica thaws.
func TestClickThatAFrozenReplicaHolds(t *testing.T) {
	for button, tt := range map[string]struct{ said, late, used string }{
		"confirmed": {"100 tokens back", "has taken effect once", "900 used"},
		"canceled":  {"Canceled. Nothing has changed.", "Canceled.", "1,000 used"},
	} {
		t.Run(button, func(t *testing.T) {
			sim.RunReplicas(t, 3, func(c *sim.Cluster) {
				pages := pagesOf(c)
				s, key := pages[1], pages[0].keyOwnedBy(c.Replicas[0])
				s.use(s.rules[0], key, 1000)
				link := s.submit("/give", form("rule", "quota", "key", key, "tokens", "100"))
				question := s.send("GET", link, nil)
				c.Replicas[2].Pause()
				page := s.browse("/give", press(question, button))
				s.want(page, tt.said)
				s.want(page, degraded)
				time.Sleep(8 * time.Second)
				c.Replicas[2].Resume()
				s.want(pages[2].browse("/give", press(question, "confirmed")), tt.late)
				page = s.send("GET", link, nil) // Back
				s.want(page, tt.late)
				s.want(page, tt.used)
			})
		})
	}
}

// A click gets no majority. After the thaw a reload says so, and a click that was held runs nothing.
func TestOutcomeOfAClickWithoutAMajority(t *testing.T) {
	for _, replicas := range []int{2, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			sim.RunReplicas(t, replicas, func(c *sim.Cluster) {
				pages := pagesOf(c)
				s := pages[0]
				confirmed := press(s.browse("/block", form("rule", "quota", "exact", "eve", "until", "1h", "note", "scraper")), "confirmed")
				killSwitch := s.browse("/mode", form("all", "rules", "mode", "off", "until", "1h"))
				for _, r := range c.Replicas[1:] {
					r.Pause()
				}
				link, canceled := s.submit("/block", confirmed), s.submit("/mode", press(killSwitch, "canceled"))
				s.wantResult(s.send("GET", link, nil), "bad", "can't tell")
				for _, r := range c.Replicas[1:] {
					r.Resume()
				}
				time.Sleep(3 * time.Second)
				for _, page := range []*httptest.ResponseRecorder{s.send("GET", link, nil), pages[1].browse("/block", confirmed)} {
					s.wantResult(page, "bad", "Nothing has changed, because too few replicas answered")
					s.want(page, `name="note" value="scraper"`)
				}
				if all := s.node.Overrides(); len(all) > 0 {
					c.Errorf("Overrides() = %v, want none", all)
				}
				s.wantResult(s.send("GET", canceled, nil), "bad", "can't tell") // since it needs no majority
				s.wantResult(s.browse("/mode", press(killSwitch, "confirmed")), "good", "It took effect")
			})
		})
	}
}

// A replica freezes in the middle of a confirmation, which it finishes afterwards.
func TestDoubtInvitesNoSecondTry(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		s, thaw := pagesOf(c)[0], make(chan struct{})
		slow := serverOn(c.T, c.Replicas[1].Node, admin.Options{Rules: func() []*bucket.Rule { <-thaw; return s.rules }})
		s.use(s.rules[0], "acme", 1000)
		question := s.browse("/give", form("rule", "quota", "key", "acme", "tokens", "100"))
		var click sync.WaitGroup
		click.Go(func() { slow.submit("/give", press(question, "confirmed")) })
		time.Sleep(time.Second)
		link := s.submit("/give", press(question, "canceled"))
		page := s.send("GET", link, nil)
		s.wantResult(page, "bad", "can't tell whether this has taken effect, or still will")
		s.wantNot(page, `name="tokens" value="100"`)
		close(thaw)
		click.Wait()
		s.wantResult(s.send("GET", link, nil), "plain", "has taken effect once")
	})
}

// Back shows that the action is no longer possible, so a click that is still on its way must not run.
func TestInvalidQuestionIsWithdrawn(t *testing.T) {
	withPlans(t, func(s *server) {
		s.take("acme")
		link := s.submit("/reset", form("rule", "api@free", "key", "acme"))
		held := press(s.send("GET", link, nil), "confirmed")
		s.ask("POST", "/reset", form("rule", "api@free", "key", "acme"))
		s.wantResult(s.send("GET", link, nil), "bad", "Nothing has changed: api: the key has no usage")
		s.take("acme")
		s.wantResult(s.browse("/reset", held), "bad", "was refused")
	})
}

// The replica that a split leaves alone takes all entries of a question over, some with their copies.
func TestCancelHoldsOnBothSidesOfASplit(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		pages := pagesOf(c)
		var questions []*httptest.ResponseRecorder
		for range 20 {
			questions = append(questions, pages[0].browse("/block", form("rule", "quota", "key", "eve", "until", "1h")))
		}
		time.Sleep(time.Second)
		c.Net.Partition(sim.Hosts(c.Replicas[:2]), sim.Hosts(c.Replicas[2:]))
		time.Sleep(20 * time.Second)
		for _, q := range questions {
			pages[0].wantResult(pages[0].browse("/block", press(q, "canceled")), "plain", "Nothing has changed.")
			pages[2].wantResult(pages[2].browse("/block", press(q, "confirmed")), "bad", "can't tell")
		}
	})
}

// A refund needs the key's owner. If that freezes after the check, the page can't know the outcome.
func TestRefundWhileTheOwnerIsFrozen(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		s, owner := pagesOf(c)[0], c.Replicas[2]
		key := s.keyOwnedBy(owner)
		s.use(s.rules[0], key, 900)
		give := form("rule", "quota", "key", key, "tokens", "100")
		confirmed := press(s.browse("/give", give), "confirmed")
		time.Sleep(time.Second)

		owner.Pause()
		page := s.browse("/give", confirmed)
		s.wantResult(page, "bad", "Nothing has changed: the replica that counts this key doesn't answer")
		s.want(page, degraded)
		owner.Resume()
		time.Sleep(10 * time.Second)
		s.want(s.browse("/peek", form("rule", "quota", "key", key)), "900 used")

		// Freeze it a little later each time, until that falls between the check and the refund.
		for delay := time.Duration(0); !strings.Contains(page.Body.String(), "may or may not have taken effect"); delay += sim.Latency {
			if delay > 30*sim.Latency {
				c.Fatal("no freeze has left a refund in doubt")
			}
			confirmed = press(s.browse("/give", give), "confirmed")
			freeze := time.AfterFunc(delay, owner.Pause)
			page = s.browse("/give", confirmed)
			freeze.Stop()
			owner.Resume()
			time.Sleep(2 * time.Second)
		}
		s.wantResult(page, "bad", "Don't repeat it now.")
		s.wantNot(page, `name="tokens" value="100"`)
	})
}

func TestActionsWhileAllOtherReplicasAreFrozen(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		pages := pagesOf(c)
		s := pages[0]
		block := press(s.browse("/block", form("rule", "quota", "key", "eve", "until", "1h")), "confirmed")
		c.Replicas[1].Pause()
		c.Replicas[2].Pause()
		s.wantResult(s.browse("/block", block), "bad", "can't tell")

		start := time.Now()
		killSwitch := press(s.browse("/mode", form("all", "rules", "mode", "off", "until", "1h")), "confirmed")
		s.wantResult(s.browse("/mode", killSwitch), "warn", "Kill switch: all keys have mode off")
		if took := time.Since(start); took > 5*time.Second {
			c.Errorf("the kill switch took %v, want at most 5 s", took)
		}
		s.wantResult(s.browse("/mode", killSwitch), "warn", "already confirmed")
		s.wantResult(s.confirm("/end", form("id", s.lastOverride().ID)), "warn", "The override has ended")
		s.wantResult(s.browse("/mode", killSwitch), "warn", "already confirmed")
		killSwitch.Set("confirmed", "a question that is lost")
		s.wantResult(s.browse("/mode", killSwitch), "plain", "already confirmed")
		if all := s.node.Overrides(); len(all) != 1 || all[0].Ended.IsZero() {
			c.Errorf("Overrides() = %v, want one kill switch that has ended", all)
		}
		c.Replicas[1].Resume()
		c.Replicas[2].Resume()
	})
}

// Both clicks of a double click set the switch, at replicas that can't reach each other.
func TestKillSwitchOnBothSidesOfASplitEndsWithOneClick(t *testing.T) {
	sim.RunReplicas(t, 2, func(c *sim.Cluster) {
		pages := pagesOf(c)
		confirmed := press(pages[0].browse("/mode", form("all", "rules", "mode", "off", "until", "1h")), "confirmed")
		c.Net.Partition(sim.Hosts(c.Replicas[:1]), sim.Hosts(c.Replicas[1:]))
		pages[0].submit("/mode", confirmed)
		pages[1].submit("/mode", confirmed)
		c.Net.HealAll()
		time.Sleep(time.Minute)
		pages[0].wantResult(pages[0].confirm("/end", form("id", pages[0].lastOverride().ID)), "good", "has ended")
		pages[1].want(pages[1].send("GET", "/", nil), "not in use")
	})
}

func TestReplacedMemberLeavesResultsGreen(t *testing.T) {
	sim.RunReplicas(t, 3, func(c *sim.Cluster) {
		s, block := pagesOf(c)[0], form("rule", "quota", "key", "eve", "until", "1h")
		s.take("eve")
		c.Kill(c.Replicas[2])
		c.Settle()
		s.wantResult(s.confirm("/block", block), "warn", "Not reached: 1 lost member.")
		c.Join()
		s.wantResult(s.confirm("/unblock", block), "good", "It took effect on 3 replicas.")
	})
}
