package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/leak"
)

const (
	get       = "GET / HTTP/1.1"
	preflight = "OPTIONS / HTTP/1.1\r\nOrigin: https://a.example\r\nAccess-Control-Request-Method: PUT"
)

// Each story is a sequence of requests, with the status of each.
func TestProxyKeys(t *testing.T) {
	type step struct {
		request string
		status  int
	}
	const user = get + "\r\nX-User: "
	from := func(addresses string) string { return "\r\nX-Forwarded-For: " + addresses }
	for _, tt := range []struct {
		name, rules, flags string
		steps              []step
	}{
		{"a forged address", "api: 1/day}", "-proxy=api -hops=0", []step{{get + from("192.0.2.1"), 200}, {get + from("192.0.2.2"), 429}}},
		{"a front proxy", "api: 1/day}", "-proxy=api", []step{{get + from("192.0.2.1"), 200}, {get + from("192.0.2.2, 192.0.2.1"), 429}, {get + from("192.0.2.2"), 200}}},
		{"two front proxies", "api: 1/day}", "-proxy=api -hops=2", []step{{get + from("192.0.2.1, 10.0.0.1"), 200}, {get + from("192.0.2.1, 10.0.0.2"), 429}}},
		{"no address", "api: 1/day}", "-proxy=api", []step{{get, 400}}},
		{"no address in shadow mode", "api: 1/day; mode shadow}", "-proxy=api", []step{{get, 200}, {get + from("192.0.2.1"), 200}, {get + from("192.0.2.1"), 200}}},
		{"a header", "api: 1/day}", "-proxy=api/header/X-User", []step{{user + "ann", 200}, {user + "ann", 429}, {user + "bob", 200}, {get + from("192.0.2.1"), 400}}},
		{"preflights", "api: 1/day}", "-proxy=api/header/X-User", []step{{preflight + from("192.0.2.1"), 200}, {preflight + from("192.0.2.1"), 429}, {preflight + from("192.0.2.2"), 200}}},
		{"a forged method", "api: 1/day}", "-proxy=api/header/X-User", []step{{strings.Replace(preflight, "OPTIONS", "GET", 1) + from("192.0.2.1") + "\r\nX-Forwarded-Method: OPTIONS", 400}}},
		{"a forged host", "api: 1/day}", "-proxy=api/header/Host", []step{{get + "\r\nX-Forwarded-Host: a", 200}, {get + "\r\nX-Forwarded-Host: b", 429}}},
		{"a plan", "api: 1/day, api@gold: 2/day}", "-proxy=api@gold -hops=0", []step{{get, 200}, {get, 200}, {get, 429}}},
		{"an exception", "api: 1/day}\nexceptions: {api: {10.0.0.0/8: mode off}}", "-proxy=api", []step{{get + from("10.0.0.1"), 200}, {get + from("10.0.0.1"), 200}}},
		{"all or nothing", "api: 2/day, user: 1/day}", "-proxy=api,user/header/X-User -hops=0", []step{{user + "ann", 200}, {user + "ann", 429}, {user + "bob", 200}, {user + "cy", 429}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := startSite(t, http.HandlerFunc(echo), "rules: {"+tt.rules, tt.flags)
			for _, step := range tt.steps {
				s.ask(step.request).expect(step.status)
			}
		})
	}
}

func TestMissingForwardedForNamesTheRemedy(t *testing.T) {
	s := startSite(t, http.HandlerFunc(echo), "rules: {api: 9/day}", "-proxy=api")
	s.ask(get).expectBody(http.StatusBadRequest, "X-Forwarded-For missing; set it in the proxy in front of Shoal, or use -hops 0")
}

// What the proxy has charged is used up at /auth.
func TestProxySharesItsBuckets(t *testing.T) {
	t.Setenv("SHOAL_API_TOKEN", secret)
	s := startSite(t, http.HandlerFunc(echo), "rules: {ip: 1/day, user: 1/hour, auth: 1/week}", "-proxy=ip,user/header/x-user,auth/header/Authorization")
	response := s.ask(get, "X-Forwarded-For: 2001:db8::1", "X-User: ann", "Authorization: Bearer abc").expect(http.StatusOK)
	if field := response.Header.Get("RateLimit"); strings.Count(field, "r=0") != 3 {
		t.Errorf("RateLimit = %q, want three used-up limits", field)
	}
	for _, path := range []string{"ip", "user/header/X-User", "auth/header/Authorization"} {
		c := dial(t, s.log.address(t, "listen"))
		c.send("GET /auth/"+path+" HTTP/1.1", "Shoal-Token: "+secret, "X-Forwarded-For: 2001:db8::2", "X-User: ann", "Authorization: bearer  abc")
		c.expect(http.StatusTooManyRequests)
	}
}

func TestAdminPageHasTheKeysOfTheProxy(t *testing.T) {
	t.Setenv("SHOAL_ADMIN_PASSWORD", secret)
	s := startSite(t, http.HandlerFunc(echo), "rules: {api: 1/day}", "-proxy=api/header/X-User")
	response, err := http.Get("http://ann:" + secret + "@" + s.log.address(t, "ops") + "/admin/")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	page, _ := io.ReadAll(response.Body)
	for _, field := range []string{"field:address", "field:header X-User"} {
		if !strings.Contains(string(page), field) {
			t.Errorf("the admin page lacks %q:\n%s", field, page)
		}
	}
}

func TestProxyReachesOnlyTheApplication(t *testing.T) {
	t.Setenv("SHOAL_ADMIN_PASSWORD", secret)
	s := startSite(t, http.HandlerFunc(echo), "rules: {api: 9/day}", "-proxy=api -hops=0")
	for _, path := range []string{"/reset", "/auth/api", "/admin/", "/metrics", "/readyz"} {
		s.ask("GET "+path+" HTTP/1.1").expectBody(http.StatusOK, "GET shop.example "+path)
	}
	if strings.Contains(s.log.String(), "listening listen=") {
		t.Errorf("the API is on without a token or -no-token:\n%s", s.log)
	}
}

// A reload that lacks a rule of the proxy changes nothing, and shows in the metrics.
func TestProxyFollowsReloads(t *testing.T) {
	t.Parallel()
	s := startSite(t, http.HandlerFunc(echo), "rules: {api: 0/day}", "-proxy=api -hops=0")
	for _, tt := range []struct {
		rules           string
		failing, status int
	}{{"api: 0/day", 0, 429}, {"renamed: 9/day", 1, 429}, {"api: 9/day", 0, 200}} {
		if err := os.WriteFile(s.rules, []byte("rules: {"+tt.rules+"}"), 0o600); err != nil {
			t.Fatal(err)
		}
		metric := regexp.MustCompile(fmt.Sprintf(`\nshoal_rules_failing\S* %d\n`, tt.failing))
		await(t, metric.String(), func() bool {
			c := dial(t, s.log.address(t, "ops"))
			defer c.Close()
			c.send("GET /metrics HTTP/1.1")
			metrics, _ := io.ReadAll(c.expect(http.StatusOK).Body)
			return metric.Match(metrics)
		})
		s.ask(get).expect(tt.status)
	}
	if !regexp.MustCompile(`level=ERROR .* rule ."api.": missing`).MatchString(s.log.String()) {
		t.Errorf("the log lacks an error about the missing rule:\n%s", s.log)
	}
}

// Only plain reads of exactly the given paths pass without a limit. They need no X-Forwarded-For.
func TestExceptedPaths(t *testing.T) {
	const check = "GET /health HTTP/1.1"
	s := startSite(t, http.HandlerFunc(echo), "rules: {api: 0/day}", "-proxy=api -proxy=api -except=/health -except=/")
	for _, request := range []string{check, get, "HEAD /health HTTP/1.1", "OPTIONS /health HTTP/1.0", check + "\r\nContent-Length: 0"} {
		for _, address := range s.proxies {
			c := dial(t, address)
			c.send(request)
			c.expect(http.StatusOK)
		}
	}
	for _, request := range []string{
		"GET /health?a HTTP/1.1", "GET /health? HTTP/1.1", "GET /health/ HTTP/1.1", "GET /health/../a HTTP/1.1", "GET /healthy HTTP/1.1",
		"GET /Health HTTP/1.1", "GET /%68ealth HTTP/1.1", "GET //health HTTP/1.1", "GET http://shop.example/health HTTP/1.1",
		"POST /health HTTP/1.1", "DELETE /health HTTP/1.1",
		check + "\r\nContent-Length: 1", check + "\r\nTransfer-Encoding: chunked",
		check + "\r\nConnection: Upgrade\r\nUpgrade: websocket",
		check + "\r\nSCRIPT_NAME: /health", check + "\r\nScript-Name: /health", check + "\r\nPATH_INFO: /a",
	} {
		c := s.ask(request, "X-Forwarded-For: 192.0.2.1", "Connection: close")
		if response, err := http.ReadResponse(c.reader, nil); err != nil || response.StatusCode != http.StatusTooManyRequests {
			t.Errorf("%q = %v, %v; want status 429", request, response, err)
		}
	}
	s.app.Close()
	if got, _ := io.ReadAll(s.ask(check)); len(got) > 0 {
		t.Errorf("the check gets %q while the application is down, want a closed connection", got)
	}
}

// Clients hang up, but the application works on.
func TestHangUpKeepsTheSlot(t *testing.T) {
	work := newHeldWork()
	defer work.finish()
	s := startSite(t, work, "rules: {api: 99/day, slots: 2 concurrent}", "-proxy=api,slots -hops=0")
	for i := range int64(2) {
		c := s.ask(get)
		await(t, "the request to start", func() bool { return work.started.Load() > i })
		c.Close()
	}
	for range 20 {
		s.ask(get).expect(http.StatusTooManyRequests)
	}
	work.finish()
	awaitStatus(t, "http://"+s.proxies[0], http.StatusOK)
}

// A hang-up ends an event stream under any rule, and a long poll unless it holds a slot. A health
// check holds none.
func TestHangUpReachesTheApplication(t *testing.T) {
	for _, tt := range []struct{ rule, path string }{{"9/day", "/poll"}, {"9/day", "/events"}, {"1 concurrent", "/events"}, {"1 concurrent", "/health"}} {
		var hasStarted, hasEnded atomic.Bool
		s := startSite(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/events" {
				http.NewResponseController(w).Flush()
			}
			hasStarted.Store(true)
			<-r.Context().Done()
			hasEnded.Store(true)
		}), "rules: {api: "+tt.rule+"}", "-proxy=api -hops=0 -except=/health")
		t.Cleanup(s.app.CloseClientConnections)
		c := s.ask("GET " + tt.path + " HTTP/1.1")
		await(t, "the request to start", hasStarted.Load)
		c.Close()
		await(t, "the end of "+tt.path+" under "+tt.rule, hasEnded.Load)
		if strings.Contains(s.log.String(), "WARN") {
			t.Errorf("a hang-up has caused a warning:\n%s", s.log)
		}
	}
}

// At shutdown, all proxy ports close at once. A running request finishes, and can still call the
// API.
func TestProxyDrains(t *testing.T) {
	work := newHeldWork()
	defer work.finish()
	s := startSite(t, work, "rules: {api: 9/day}", "-proxy=api -proxy=api -hops=0 -no-token")
	c := s.ask(get)
	await(t, "the request to start", func() bool { return work.started.Load() == 1 })
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(s.stop)
	for _, address := range append(s.proxies, s.log.address(t, "ops")) {
		await(t, address+" to close", func() bool {
			conn, err := net.Dial("tcp", address)
			return err != nil || conn.Close() != nil
		})
	}
	api := dial(t, s.log.address(t, "listen"))
	api.send("GET /openapi.yaml HTTP/1.1")
	api.expectBody(http.StatusOK, "openapi")
	work.finish()
	c.expect(http.StatusOK)
}

func TestParseUpstream(t *testing.T) {
	for text, want := range map[string]string{
		"http://127.0.0.1:3000": "127.0.0.1:3000", "http://app:80/": "app:80", "http://[::1]:3000": "[::1]:3000",
		"127.0.0.1:3000": "", "app:3000": "", "https://app:3000": "", "unix:/run/app": "", "http://app": "", "http://:3000": "",
		"http://app:0": "", "http://app:65536": "", "http://app:3000/api": "", "http://app:3000?a": "", "http://app:3000#": "",
		"http://ann:" + secret + "@app:3000": "", "http://ann:" + secret + "/@app:3000": "",
	} {
		got, err := parseUpstream(text)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("parseUpstream(%q) = %q, %v; want %q", text, got, err, want)
		}
		leak.Check(t, secret, err)
	}
}
