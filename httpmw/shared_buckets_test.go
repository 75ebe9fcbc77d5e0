package httpmw_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/grpcmw"
	"github.com/shoal-dev/shoal/httpmw"
)

// wrapped is a limiter around another, like that of contrib/otel.
type wrapped struct{ httpmw.Limiter }

func (w wrapped) Unwrap() any { return w.Limiter }

// Different things never share a bucket silently, and one thing never gets several silently.
func TestWarningsAboutSharedBuckets(t *testing.T) {
	const limits, keys = "different limits", "two key functions"
	ip, user := httpmw.ClientIP(), httpmw.Header("X-User")
	own := says("a", nil)
	by48 := newAddress(t, httpmw.AddressConfig{PrefixV6: 48})
	for name, x := range map[string]struct {
		first, second httpmw.Key
		text          string // of the second rule
		warning       string
	}{
		"another limit":           {ip, ip, "5/hour", limits},
		"another failure policy":  {ip, ip, "100/hour; policy deny", limits},
		"a header and an address": {user, ip, "100/hour", keys},
		"two headers":             {user, httpmw.Header("X-Team"), "100/hour", keys},
		"hashed and plain":        {user, httpmw.Hashed(user), "100/hour", keys},
		"two orders":              {httpmw.FirstOf(user, ip), httpmw.FirstOf(ip, user), "100/hour", keys},
		"two prefix lengths":      {ip, by48, "100/hour", keys},
		"a function of a service": {ip, own, "100/hour", keys},
		"the same function":       {own, own, "100 per hour", ""},
		"two spellings":           {user, httpmw.Header("x-user"), "100/hour", ""},
		"two ways to an address":  {ip, httpmw.ClientIP(netip.MustParsePrefix("10.0.0.0/8")), "100/hour", ""},
	} {
		var log strings.Builder
		node := newNode(t)
		httpmw.New(node, x.first).Limit("api", "100/hour")
		httpmw.New(wrapped{node}, x.second, logTo(&log)).Limit("api", x.text)
		if (log.Len() == 0) != (x.warning == "") || !strings.Contains(log.String(), x.warning) {
			t.Errorf("%s: logged %q", name, log.String())
		}
	}
}

func TestWarningsBetweenHTTPAndGRPC(t *testing.T) {
	var log strings.Builder
	node := newNode(t)
	grpcmw.New(node, grpcmw.Metadata("x-user")).Limit("api", "100/hour")
	httpmw.New(node, httpmw.Header("X-User"), logTo(&log)).Limit("api", "100/hour")
	if log.Len() > 0 {
		t.Errorf("equal limits: logged %q", log.String())
	}
	httpmw.New(node, httpmw.ClientIP(), logTo(&log)).Limit("api", "100/hour")
	if !strings.Contains(log.String(), `first="header X-User"`) {
		t.Errorf("logged %q", log.String())
	}
}

func TestSpellingsShareABucket(t *testing.T) {
	h := httpmw.New(newNode(t), httpmw.IgnoreCase(httpmw.BasicUser())).Limit("login", "1/hour").Wrap(silent())
	for i, name := range []string{"kris", "Kris", "KRIS ", "\tkris", "kris\u00a0", "\u212aris", "kriſ", "krıs"} {
		r := &http.Request{Header: http.Header{}}
		r.SetBasicAuth(name, "guess")
		if w := send(h, "GET", "/", "Authorization", r.Header.Get("Authorization")); (w.Code == 200) != (i == 0) {
			t.Errorf("%q: got %d", name, w.Code)
		}
	}
	number := httpmw.Normalize(userKey, func(id string) string { return strings.TrimLeft(id, "0") })
	isKey(t, number, with("X-User", "007"), "7")
	noKey(t, number, with("X-User", "000"), "empty")
}

// The middleware keeps no rule that RuleBy has chosen, so its memory doesn't grow with the tenants.
func TestRuleByKeepsNoRules(t *testing.T) {
	var rules []weak.Pointer[bucket.Rule]
	h := httpmw.New(always(bucket.Decision{Allowed: true}), everybody).RuleBy(func(*http.Request) *bucket.Rule {
		rule := bucket.MustRule(fmt.Sprint("tenant ", len(rules)), "1/hour")
		rules = append(rules, weak.Make(rule))
		return rule
	}).Wrap(silent())
	for range 100 {
		send(h, "GET", "/")
	}
	runtime.GC()
	for i, rule := range rules {
		if rule.Value() != nil {
			t.Fatalf("rule %d is still in memory", i)
		}
	}
	runtime.KeepAlive(h)
}
