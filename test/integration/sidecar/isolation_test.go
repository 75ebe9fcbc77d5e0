//go:build programs

package sidecar

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// djangoApp has a page for each user, and a file whose content looks like a response. The file takes
// a moment to read.
const djangoApp = `
import time
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path

FILE = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nforged"

def read():
    yield b""
    time.sleep(0.02)
    yield FILE

def file(request):
    return StreamingHttpResponse(read(), headers={"Content-Length": len(FILE)})

urlpatterns = [path("file", file), path("page/<user>", lambda request, user: HttpResponse(user))]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
app = get_wsgi_application()
`

// fetch returns the status and as much of the body as arrives.
func fetch(method, url string) (status int, body string, err error) {
	request, err := http.NewRequest(method, url, nil)
	if err != nil {
		return 0, "", err
	}
	response, err := (&http.Client{Timeout: program.WaitTimeout}).Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, string(text), err
}

// Django under gunicorn sends a body after HEAD. Each user still gets their own page.
func TestUsersOfDjangoGetTheirOwnPages(t *testing.T) {
	const users, rounds = 4, 50
	url := "http://" + startAlone(t, "100000/day", "http://"+startPython(t, nil, djangoApp, "--threads", "8"), "-hops", "0").proxy
	var wrong atomic.Int64
	for range rounds {
		if status, _, err := fetch("HEAD", url+"/file"); status != http.StatusOK {
			t.Fatalf("HEAD /file = %d, %v; want 200", status, err)
		}
		var visits sync.WaitGroup
		for user := range users {
			visits.Go(func() {
				if _, body, _ := fetch("GET", fmt.Sprint(url, "/page/", user)); body != fmt.Sprint(user) {
					wrong.Add(1)
				}
			})
		}
		visits.Wait()
	}
	if n := wrong.Load(); n > 0 {
		t.Errorf("%d of %d users got a wrong page", n, users*rounds)
	}
}

// One client gets refusals, invalid responses and broken ones. nginx gives up neither of its two
// sidecars, and repeats no request.
func TestOddExchangesHarmNobodyElse(t *testing.T) {
	answers := map[string]string{
		"/refusal":  "HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n",
		"/redirect": "HTTP/1.1 302 Found\r\nLocation: /\x01\r\n\r\n",
		"/status":   "HTTP/1.1 099 Odd\r\n\r\n",
		"/short":    "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nstart",
		"/raises":   "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",
	}
	var runs atomic.Int64
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answer, isOdd := answers[r.URL.Path]; isOdd {
			runs.Add(1)
			conn, _, _ := http.NewResponseController(w).Hijack()
			defer conn.Close()
			fmt.Fprint(conn, answer)
		}
	}))
	defer app.Close()
	sidecars := []string{startAlone(t, "9999/day", app.URL).proxy, startAlone(t, "9999/day", app.URL).proxy}
	const times = 30
	for path, want := range map[string]int{"refusal": 413, "redirect": 502, "status": 502, "short": 200, "raises": 200} {
		t.Run(path, func(t *testing.T) {
			// Without buffering, nginx passes on each part of an upload, and the start of a broken response.
			url := startBalancingNginx(t, "proxy_buffering off; proxy_request_buffering off;", sidecars...)
			runs.Store(0)
			got := count(times, func(i int) int {
				if path == "refusal" {
					size := []int{100_000, 900_000, 8_000_000}[i%3]
					return post(t, url+path, size, size/10_000)
				}
				status, _, _ := fetch("GET", url+path)
				return status
			})
			if want := fmt.Sprintf("map[%d:%d]", want, times); got != want || runs.Load() != times {
				t.Errorf("status counts = %s, and %d requests ran; want %s and %d", got, runs.Load(), want, times)
			}
			checkOthers(t, url)
		})
	}
	t.Run("over the limit", func(t *testing.T) {
		const rule = "9999/day}\nexceptions: {api: {192.0.2.1: 0/day}"
		url := startBalancingNginx(t, "", startAlone(t, rule, app.URL, "-hops", "2").proxy, startAlone(t, rule, app.URL, "-hops", "2").proxy)
		for _, size := range []int{20_000, 900_000, 8_000_000} {
			if got := count(times, func(int) int { return post(t, url, size, size, "X-Forwarded-For: 192.0.2.1") }); got != "map[429:30]" {
				t.Errorf("status counts for %d bytes = %s, want map[429:30]", size, got)
			}
			checkOthers(t, url)
		}
	})
}

// HAProxy keeps its health check when its servers become sidecars. It takes out the one whose
// application stops.
func TestHealthChecksOfHAProxy(t *testing.T) {
	config := `
defaults
	mode http
	timeout connect 1m
	timeout client 1m
	timeout server 1m
listen app
	bind 127.0.0.1:8080
	stats uri /stats
	option forwardfor
	option httpchk /health
	timeout check 1m
	default-server check inter 200ms
`
	var apps []*httptest.Server
	var checks [3]atomic.Int64
	for i := range checks {
		app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodOptions && r.URL.Path == "/health" {
				checks[i].Add(1)
			}
		}))
		defer app.Close()
		apps = append(apps, app)
		config += fmt.Sprintf("\tserver s%d %s\n", i, startAlone(t, "5/day", app.URL, "-except", "/health").proxy)
	}
	url := startProxy(t, nil, func(dir string, replace func(string) string) []string {
		return []string{"haproxy", "-f", write(t, dir, "haproxy.cfg", replace(config))}
	})
	awaitStates := func(want string) {
		t.Helper()
		program.Await(t, func() error {
			const stateColumn = 17
			var states []string
			_, table, _ := fetch("GET", url+"stats;csv")
			for line := range strings.Lines(table) {
				if strings.HasPrefix(line, "app,s") {
					states = append(states, strings.Split(line, ",")[stateColumn])
				}
			}
			if got := strings.Join(states, " "); got != want {
				return fmt.Errorf("the servers are %q, want %q", got, want)
			}
			return nil
		})
	}
	for i := range checks {
		program.AwaitTrue(t, "more checks than the limit allows", func() bool { return checks[i].Load() > 5 })
	}
	awaitStates("UP UP UP")
	apps[0].Close()
	awaitStates("DOWN UP UP")
	if got := count(20, func(int) int { return do(t, "GET", url, "") }); got != "map[200:10 429:10]" {
		t.Errorf("status counts = %s, want the limits of two sidecars: map[200:10 429:10]", got)
	}
}
