//go:build programs

package sidecar

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// site is a proxy with its API and an application.
type site struct {
	*api
	url  string
	rule *bucket.Rule
}

// startSite starts a site that allows 3 requests a day.
func startSite(t *testing.T, p proxy, hasLogin bool, replacements ...string) site {
	t.Helper()
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(app.Close)
	s := site{rule: bucket.MustRule("api", "3/day")}
	s.api = startAPI(t, s.rule)
	s.url = p.start(t, hasLogin, append(replacements, "127.0.0.1:7480", s.address, "127.0.0.1:3000", app.Listener.Addr().String())...)
	ask(t, "GET", s.url, "203.0.113.1")
	s.reset(t)
	return s
}

func (s site) reset(t *testing.T) { setup.Must(t, s.node.Reset(t.Context(), s.rule, "127.0.0.1")) }

// checkLogin checks that only the right password passes, and that guesses are counted.
func (s site) checkLogin(t *testing.T) {
	t.Helper()
	for _, tt := range [][2]string{{"ann:right", "map[200:3 429:27]"}, {"ann:wrong", "map[401:3 429:27]"}, {"", "map[401:3 429:27]"}} {
		s.reset(t)
		credentials := "Basic " + base64.StdEncoding.EncodeToString([]byte(tt[0]))
		if got := count(30, func(int) int { return do(t, "GET", s.url, "", "Authorization", credentials) }); got != tt[1] {
			t.Errorf("%q: got %s, want %s", tt[0], got, tt[1])
		}
	}
}

func TestSitesWithALogin(t *testing.T) {
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			s := startSite(t, p, true)
			s.checkLogin(t)
			s.checkConnections(t)
		})
	}
}

// Caddy sorts directives by their kind and their matchers. The limit runs before every login, and
// switches none off.
func TestOtherLoginsOfCaddy(t *testing.T) {
	login := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "right" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer login.Close()
	const basicAuth = "\tbasic_auth {\n\t\tann {env.PASSWORD_HASH}\n\t}\n"
	forwardAuth := func(matcher string) string {
		return "forward_auth " + matcher + " " + login.Listener.Addr().String() + " {\nuri /\n}\n"
	}
	for name, directives := range map[string]string{
		"a handle block":  basicAuth + "handle /api/* {\nrespond 200\n}\n",
		"no matcher":      forwardAuth(""),
		"a path matcher":  forwardAuth("/api/*"),
		"a named matcher": "@private not path /public/*\n" + forwardAuth("@private"),
	} {
		t.Run(name, func(t *testing.T) {
			s := startSite(t, proxy{"Caddy", caddy}, true, basicAuth, directives)
			s.url += "api/orders"
			s.checkLogin(t)
		})
	}
}

func TestLimitsByHeader(t *testing.T) {
	for _, p := range proxies {
		t.Run(p.name, func(t *testing.T) {
			s := startSite(t, p, false, "/auth/api", "/auth/api/header/Authorization")
			got := count(30, func(i int) int {
				return do(t, "GET", s.url, "", "Authorization", "Basic"+strings.Repeat(" ", 1+i)+"YW5uOnJpZ2h0")
			})
			if got != "map[200:3 429:27]" {
				t.Errorf("status counts for 30 spellings of one header = %s, want map[200:3 429:27]", got)
			}
			preflight := []string{"Origin", "https://other.example", "Access-Control-Request-Method", "PUT", "X-Forwarded-Method", "OPTIONS"}
			if status := do(t, "GET", s.url, "", preflight...); status < 400 {
				t.Errorf("status of a forged preflight = %d, want an error", status)
			}
			if got := count(5, func(int) int { return do(t, "OPTIONS", s.url, "", preflight[:4]...) }); got != "map[200:3 429:2]" {
				t.Errorf("status counts of preflights = %s, want map[200:3 429:2]", got)
			}
			s.reset(t)
			if status := do(t, "OPTIONS", s.url, "", preflight[:4]...); status != http.StatusOK {
				t.Errorf("a preflight after the reset of its address: %d", status)
			}
		})
	}
}
