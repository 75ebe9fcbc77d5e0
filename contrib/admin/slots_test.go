package admin_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/ownlimit"
)

// A killed worker and a running request hold a customer's slots, under the last of many rules.
func TestSlotsAreShownAndFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		rule, acme := s.rules[1], form("rule", "slots", "key", "acme")
		for i := range 207 {
			s.rules = append(s.rules, bucket.MustRule(fmt.Sprint("a", i), "1/hour"))
		}
		s.want(s.browse("/peek", form("key", "acme")), "Check for a typo")
		_, _, leaseErr := s.node.AcquireLease(t.Context(), rule, "acme", time.Hour)
		release, _, err := s.node.Acquire(t.Context(), rule, "acme")
		if leaseErr != nil || err != nil {
			t.Fatal(leaseErr, err)
		}
		defer release()
		time.Sleep(10 * time.Minute)

		page := s.browse("/peek", form("key", "acme"))
		_, rows, _ := strings.Cut(page.Body.String(), `class="bucket" `)
		first, _, _ := strings.Cut(rows, `class="bucket" `)
		for _, want := range []string{"Denied. 2 of 2 slots used, 0 left.", "the next lease lapses in 50 min", "Free slots", "Change the limit", "Block this key"} {
			if !strings.Contains(first, want) {
				t.Errorf("the first row lacks %q:\n%s", want, first)
			}
		}
		s.wantNot(page, "Give tokens back")
		s.want(s.ask("POST", "/give", form("rule", "slots", "key", "acme", "tokens", "1")), "reset the key to end its leases")

		s.want(s.browse("/reset", acme), "so more than the limit can run at once")
		page = s.confirm("/reset", rowForm(page, "reset"))
		s.wantResult(page, "good", "leases have ended")
		s.want(page, "Slots: from 2 used to 1.")
		s.want(page, "1 of 2 slots used, 1 left.")

		lower := rowForm(page, "limit")
		lower.Set("count:2 concurrent", "1")
		lower.Set("until", "1h")
		s.want(s.confirm("/limit", lower), "Denied. 1 of 1 slots used")
		s.wantResult(s.confirm("/reset", acme), "warn", "1 of 1 slots used")
	})
}

// No lease has its customer's limit, but the slots and the next lapse are facts.
func TestSlotsUnderOwnLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t)
		own, acme := bucket.MustRule("slots", "5 concurrent"), form("rule", "slots", "key", "acme")
		ownlimit.Report(t.Context(), s.node, own)
		for range 4 {
			if _, d, err := s.node.AcquireLease(t.Context(), own, "acme", time.Hour); err != nil || !d.Allowed {
				t.Fatal(d, err)
			}
		}
		s.want(s.browse("/reset", acme), "The key holds 4 slots.")
		page := s.browse("/peek", acme)
		s.wantCards(page, "slots warn: 4 used. That leaves 0 if the customer has the usual 2 concurrent.")
		s.want(page, "the next lease lapses in 1 h")
		s.want(page, "In place of the usual 2 concurrent<input")
		lower := func(limit string) url.Values {
			return form("rule", "slots", "key", "acme", "limit", limit, "until", "1h")
		}
		s.want(s.browse("/limit", lower("2 concurrent")), "slots: 2 concurrent replaces the customer&#39;s limit")
		page = s.confirm("/limit", lower("3 concurrent"))
		s.want(page, "slots: 3 concurrent replaces the customer&#39;s limit")
		s.wantResult(page, "warn", "But the key is still denied under slots. 4 of 3 slots used")
		s.want(page, "Now 3 concurrent<input")
		s.want(s.browse("/limit", lower("4 concurrent")), "from 3 concurrent to 4 concurrent.")
		s.wantEffects(s.ask("POST", "/reset", acme), "Slots: from 4 used to 0.", "If a worker still runs, its lease counts again at its next renewal, so more than the limit can run at once. Requests that run in a Go service keep their slots.")
	})
}
