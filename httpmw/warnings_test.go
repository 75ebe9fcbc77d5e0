package httpmw_test

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/exception"
)

// A setting that has no effect causes one warning, and its correct neighbor causes none.
func TestSettingsWithoutEffect(t *testing.T) {
	const noHeader, noEffect, noEstimate = "trusted header", "an exception has no effect", "no estimate"
	hashed, _ := httpmw.Hashed(httpmw.Const("acme")).Key(httptest.NewRequest("GET", "/", nil))
	type opts = []httpmw.Option
	for name, tt := range map[string]struct {
		opts            opts
		exception, want string
	}{
		"a header that comes":         {opts: opts{httpmw.TrustHeader("X-Real-IP")}},
		"a header that never comes":   {opts: opts{httpmw.TrustHeader("CF-Connecting-IP")}, want: noHeader},
		"a header without an address": {opts: opts{httpmw.TrustHeader("X-User")}, want: noHeader},
		"hops without a header":       {opts: opts{httpmw.TrustHops(1)}, want: noHeader},
		"a proxy without a header":    {opts: opts{httpmw.ClientIP(netip.MustParsePrefix("192.0.2.0/24"))}, want: noHeader},

		"a name":                     {nil, "acme", ""},
		"a name under Hashed":        {opts{httpmw.Hashed(userKey)}, "acme", noEffect},
		"a digest under Hashed":      {opts{httpmw.Hashed(userKey)}, hashed, ""},
		"a name under PerRoute":      {opts{httpmw.PerRoute()}, "acme", noEffect},
		"a whole key under PerRoute": {opts{httpmw.PerRoute()}, "/|acme", ""},
		"a network under FirstOf":    {opts{httpmw.FirstOf(userKey, httpmw.ClientIP())}, "2001:db8::/32", noEffect},
		"a whole key under FirstOf":  {opts{httpmw.FirstOf(userKey, httpmw.ClientIP())}, "0:acme", ""},
		"capitals under IgnoreCase":  {opts{httpmw.IgnoreCase(userKey)}, "Acme", noEffect},
		"a name under ClientIP":      {opts{httpmw.ClientIP()}, "acme", noEffect},
		"a part of a client's /64":   {opts{httpmw.ClientIP()}, "2001:db8::7", noEffect},
		"a network under ClientIP":   {opts{httpmw.ClientIP()}, "10.0.0.0/8", ""},

		"no cost and no estimate": {opts: opts{httpmw.CostByHandler(), httpmw.PeekFirst()}, want: noEstimate},
		"an estimate of 0":        {opts: opts{httpmw.CostByHandler(), httpmw.Cost(0)}, want: noEstimate},
		"an estimate":             {opts: opts{httpmw.CostByHandler(), httpmw.Cost(1)}},
	} {
		t.Run(name, func(t *testing.T) {
			rule := bucket.MustRule("api", "100/minute")
			if tt.exception != "" {
				change, _ := bucket.ParseChange("200/minute")
				exception.Attach(rule, []exception.Exception{{Key: tt.exception, Change: change}})
			}
			var log strings.Builder
			mux := http.NewServeMux()
			mux.Handle("/", httpmw.New(newNode(t), userKey, logTo(&log)).With(rule, tt.opts...).Wrap(silent()))
			for range 3 {
				send(mux, "GET", "/", "X-User", "acme", "X-Real-IP", "203.0.113.7")
			}
			got := log.String()
			if strings.Count(got, "\n") != min(1, len(tt.want)) || !strings.Contains(got, tt.want) || strings.Contains(got, "acme") {
				t.Errorf("the log has %q; want %q once, without a key", got, tt.want)
			}
		})
	}
}
