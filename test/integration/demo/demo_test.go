package demo

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The demo without arguments has three replicas, a load balancer and a dashboard in one process.
func TestDemo(t *testing.T) {
	path := program.BuildDemo(t)
	demo, front := startDemo(t, path)
	second := demo.Printed(`replica-2 +(http://[^\s,]+)[\s,]`)
	began := time.Now()

	t.Run("one limit for all replicas", func(t *testing.T) { testLimit(t, front, second) })
	t.Run("routes", func(t *testing.T) { testRoutes(t, front, second) })
	t.Run("limits in the query", func(t *testing.T) { testTry(t, front) })
	t.Run("running requests", func(t *testing.T) { testSlots(t, front) })
	t.Run("the token comes back", func(t *testing.T) {
		program.Await(t, func() error { return get(front + "/resource/test").is(200) })
		if took := time.Since(began); took < 10*time.Second {
			t.Errorf("1 per 10 second allowed a second request after %v", took)
		}
	})
	t.Run("dashboard", func(t *testing.T) { testDashboard(t, demo.Printed(`dashboard +(http://\S+)\s`), front) })
	t.Run("exit codes", func(t *testing.T) { testExitCodes(t, path, front) })

	interrupt(t, demo)
	get(front+"/healthz").want(t, 0)
}

func testLimit(t *testing.T, front, second string) {
	allowed := get(front+"/resource/test").want(t, 200)
	denied := get(front+"/resource/test").want(t, 429, `"violated-policies":["1 per 10 second"]`)
	if by := allowed.header.Get("X-Served-By"); by == denied.header.Get("X-Served-By") {
		t.Errorf("%q served both requests", by)
	}
	wait := denied.header.Get("Retry-After")
	if !regexp.MustCompile(`^([1-9]|10)$`).MatchString(wait) {
		t.Errorf("Retry-After is %q, want 1 to 10", wait)
	}
	denied.wantHeader(t, "RateLimit", `"1 per 10 second";r=0;t=`+wait)
	denied.wantHeader(t, "RateLimit-Policy", `"1 per 10 second";q=1;w=10`)
	denied.wantHeader(t, "Content-Type", "application/problem+json")

	post(front+"/resource/test", "").want(t, 429)
	get(front+"/resource/test", "X-Forwarded-For", "192.0.2.1").want(t, 429)
	get(second+"/resource/test", "X-Forwarded-For", "192.0.2.1").want(t, 429)
	get(front+"/resource/other").want(t, 200)
	if runtime.GOOS == "linux" { // other systems have only 127.0.0.1
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
		other := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
		send(t.Context(), other, "GET", front+"/resource/test", "").want(t, 200)
	}
}

func testRoutes(t *testing.T, front, second string) {
	wantStatuses(t, front+"/test", 1, 20, map[int]int{200: 20})
	get(front+"/test").wantHeader(t, "RateLimit", "")
	get(front+"/").want(t, 200, "\n/_shoal/")
	get(front+"/readyz").want(t, 200)
	get(front+"/healthz").want(t, 200)
	get(second+"/metrics").want(t, 200, `shoal_members{replica="replica-2"} 3`)
	if by := get(front+"/nowhere").want(t, 404).header.Get("X-Served-By"); !strings.HasPrefix(by, "replica-") {
		t.Errorf("%q answered for an unknown path, want a replica", by)
	}
}

func testTry(t *testing.T, front string) {
	wantStatuses(t, front+"/try?limit=10/hour&key=alice", 1, 30, map[int]int{200: 10, 429: 20})
	wantStatuses(t, front+"/try?limit=100/day&key=bob", 50, 20, map[int]int{200: 100, 429: 900})
	for _, invalid := range []string{"/try?limit=ten/minute", "/try?limit=1/hour&cost=x", "/try?limit=1/hour&cost=-1", "/slow?ms=x"} {
		get(front+invalid).want(t, 400)
	}
	for _, limit := range []string{
		"5/minute sliding", "5/minute log", "5/minute fixed aligned", "5/minute leaky burst 7",
		"5/minute token; 9/hour fixed; penalty 3/day; policy deny; mode shadow",
		"5/month calendar in Asia/Tokyo", "1 concurrent",
	} {
		get(front+"/try?"+url.Values{"limit": {limit}, "key": {limit}}.Encode()).want(t, 200)
	}
}

func testSlots(t *testing.T, front string) {
	free := get(front+"/slow?ms=0&user=ann").want(t, 200)
	free.wantHeader(t, "RateLimit", `"2 concurrent";r=1`)
	free.wantHeader(t, "RateLimit-Policy", `"2 concurrent";q=2;qu="concurrent-requests"`)

	ctx, release := context.WithCancel(t.Context())
	defer release()
	holdSlots(ctx, t, front, "ann")
	program.Await(t, func() error { return get(front + "/slow?ms=0&user=ann").is(429) })
	wantStatuses(t, front+"/slow?ms=0&user=ann", 8, 1, map[int]int{429: 8})
	release()
	program.Await(t, func() error { return get(front + "/slow?ms=0&user=ann").is(200) })
}

func testDashboard(t *testing.T, page, front string) {
	command := func(name, body string, header ...string) response {
		return post(page+"api/"+name, body, append(header, "Content-Type", "application/json")...)
	}
	get(page).want(t, 200)
	get(page+"app.js").want(t, 200)
	get(page, "Host", "elsewhere.example").want(t, 403)
	command("start", "{}", "Origin", "http://elsewhere.example").want(t, 403)
	command("load", "{}").want(t, 400)
	command("load", `{"users":5,"rate":200,"limit":"20/second"}`).want(t, 200)

	command("start", "{}").want(t, 200)
	awaitMembers(t, 4, front)
	awaitEvent(t, page, "replica-4 starts")
	command("kill", `{"name":"replica-4"}`).want(t, 200)
	command("start", `{"name":"replica-4"}`).want(t, 200)
	awaitMembers(t, 4, front)
	command("stop", `{"name":"replica-4"}`).want(t, 200)
	awaitMembers(t, 3, front)
}

// awaitEvent waits until the dashboard's log has a text.
func awaitEvent(t *testing.T, page, text string) {
	t.Helper()
	program.Await(t, func() error {
		if state := get(page + "api/state"); !strings.Contains(state.body, text) {
			return fmt.Errorf("no event %q in %s", text, state.body)
		}
		return nil
	})
}

// testExitCodes also checks that an error is one line on the standard error.
func testExitCodes(t *testing.T, path, front string) {
	inUse := strings.TrimPrefix(front, "http://")
	for args, want := range map[string]int{
		"-h":         0,
		"replica -h": 0,
		"load -h":    0,
		"load -target " + front + " -limit 20/second -keys 5 -rate 300 -duration 2s": 0,

		"load -target " + front + " -route /try?limit=50/second -limit 1/minute -rate 100 -duration 1s -json": 1,

		"-listen " + inUse:                         1,
		"replica -bind 127.0.0.1:0 -http " + inUse: 1,
		"load -target http://127.0.0.1:1":          1,

		"-replicas 0":                           2,
		"-replicas x":                           2,
		"-listen nonsense":                      2,
		"-bogus":                                2,
		"nonsense":                              2,
		"replica -trusted-proxies 10.0.0.0/33":  2,
		"replica -bind 0.0.0.0:0":               2,
		"load -target http://elsewhere.example": 2,
		"load -rate 0":                          2,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), program.WaitTimeout)
		cmd := exec.CommandContext(ctx, path, strings.Fields(args)...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, _ := cmd.Output()
		cancel()
		message := regexp.MustCompile(`(?m)^ +[\d.]+ s .*\n`).ReplaceAllString(stderr.String(), "") // without the progress of a load
		if got := cmd.ProcessState.ExitCode(); got != want || strings.Count(message, "\n") != min(want, 1) {
			t.Errorf("demo %s: exit code %d, want %d\n%s%s", args, got, want, out, &stderr)
		}
	}
}
