package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// fakeCluster has standalone replicas, and records the commands.
type fakeCluster struct {
	mu       sync.Mutex
	replicas []Replica
	sides    map[string]int
	commands []string
}

func newFakeCluster(t *testing.T, n int) *fakeCluster {
	c := &fakeCluster{}
	for i := range n {
		node := setup.Node(t, cluster.Config{Name: fmt.Sprintf("replica-%d", i+1)})
		c.replicas = append(c.replicas, Replica{Node: node, Number: i + 1, Zone: []string{"zone-a", "zone-b"}[i%2], Killed: func() bool { return false }})
	}
	return c
}

func (c *fakeCluster) record(command string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commands = append(c.commands, command)
	if strings.HasSuffix(command, "unknown") {
		return errors.New("no replica has the name")
	}
	return nil
}

// setReplicas replaces the replicas that the dashboard sees.
func (c *fakeCluster) setReplicas(replicas []Replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replicas = replicas
}

func (c *fakeCluster) setSides(sides map[string]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sides = sides
}

func (c *fakeCluster) Replicas() []Replica {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.replicas
}

func (c *fakeCluster) Sides() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sides
}

func (c *fakeCluster) Start(_ context.Context, name string) (string, error) {
	return "replica-9", c.record("start " + name)
}
func (c *fakeCluster) Stop(name string) error { return c.record("stop " + name) }
func (c *fakeCluster) Kill(names ...string) error {
	return c.record("kill " + strings.Join(names, " "))
}

func (c *fakeCluster) Freeze(name string) (func(), error) {
	return func() { _ = c.record("thaw " + name) }, c.record("freeze " + name)
}

func (c *fakeCluster) Split() error {
	c.setSides(map[string]int{"replica-2": 1})
	return c.record("split")
}

func (c *fakeCluster) Heal() {
	c.setSides(nil)
	_ = c.record("heal")
}

// post sends a command and returns the status and the body. change may be nil.
func post(h http.Handler, path, body string, change func(*http.Request)) (int, string) {
	r := httptest.NewRequest("POST", "http://127.0.0.1:8080"+path, strings.NewReader(body))
	r.RemoteAddr = "127.0.0.1:50000"
	r.Header.Set("Content-Type", "application/json")
	if change != nil {
		change(r)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func get(h http.Handler, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	return w
}

func TestCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 1)
		d := New(c)
		defer d.Close()
		for _, tt := range []struct {
			path, body string
			status     int
			want       string
		}{
			{"/api/start", `{}`, 200, "replica-9 starts"},
			{"/api/start", `{"name":"replica-9"}`, 200, "replica-9 starts"},
			{"/api/stop", `{"name":"replica-1"}`, 200, "replica-1 stops"},
			{"/api/kill", `{"name":"replica-1"}`, 200, "replica-1 killed"},
			{"/api/kill", `{"name":"unknown"}`, 400, "no replica has the name"},
			{"/api/stop", `{"name":7}`, 400, "can't be read"},
			{"/api/kill", `{"nom":"replica-1"}`, 400, "can't be read"},
			{"/api/split", "", 200, "network split"},
			{"/api/split", "", 400, "split already"},
			{"/api/heal", "", 200, "split ended"},
			{"/api/heal", "", 400, "isn't split"},
			{"/api/load", "", 400, "can't be read"},
			{"/api/load", `{"users":1,"rate":1,"limit":"x"}`, 400, `"field":"limit"`},
			{"/api/count", "", 200, "the counters were reset"},
			{"/api/load", strings.Repeat(" ", maxCommandSize+1), 413, "at most 4096 bytes"},
			{"/api/nothing", "", 405, ""}, // GET has a route for all paths
		} {
			if status, body := post(d, tt.path, tt.body, nil); status != tt.status || !strings.Contains(body, tt.want) {
				t.Errorf("%s %s: %d %s; want %d %q", tt.path, tt.body, status, body, tt.status, tt.want)
			}
		}
		if got := strings.Join(c.commands, ", "); got != "start , start replica-9, stop replica-1, kill replica-1, kill unknown, split, heal" {
			t.Errorf("commands = %q, want the two starts, the stop, the two kills, split and heal", got)
		}
		d.Close()
		if status, body := post(d, "/api/start", "{}", nil); status != 503 || !strings.Contains(body, "the demo is shutting down") {
			t.Errorf("POST /api/start after Close = %d %s, want 503 because of the shutdown", status, body)
		}
	})
}

func TestKillZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 5)
		c.replicas[4].Leaving = true
		d := New(c)
		defer d.Close()
		if status, body := post(d, "/api/kill-zone", `{"name":"zone-a"}`, nil); status != 200 || !strings.Contains(body, "zone-a killed") {
			t.Errorf("POST /api/kill-zone = %d %s, want 200 and zone-a killed", status, body)
		}
		for _, bad := range []string{`{"name":"zone-c"}`, `{"name":"replica-1"}`, `{}`} {
			if status, body := post(d, "/api/kill-zone", bad, nil); status != 400 || !strings.Contains(body, "no replica runs in the zone") {
				t.Errorf("POST /api/kill-zone %s = %d %s, want 400 because no replica runs in the zone", bad, status, body)
			}
		}
		if got := strings.Join(c.commands, ", "); got != "kill replica-1 replica-3" {
			t.Errorf("commands = %q, want kill replica-1 replica-3", got)
		}
		if got := d.shown().Replicas[1].Zone; got != "zone-b" {
			t.Errorf("the page shows replica-2 in %q, want zone-b", got)
		}
	})
}

func TestCommandsFromElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 1)
		d := New(c)
		defer d.Close()
		for name, change := range map[string]func(*http.Request){
			"another origin":                 func(r *http.Request) { r.Header.Set("Origin", "http://other.example") },
			"another site":                   func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") },
			"a form":                         func(r *http.Request) { r.Header.Set("Content-Type", "application/x-www-form-urlencoded") },
			"no type":                        func(r *http.Request) { r.Header.Del("Content-Type") },
			"another host":                   func(r *http.Request) { r.RemoteAddr = "192.0.2.7:1234" },
			"another site's name for a host": func(r *http.Request) { r.Host = "other.example:8080" },
			"GET":                            func(r *http.Request) { r.Method = "GET" },
		} {
			if status, body := post(d, "/api/start", "{}", change); status < 400 {
				t.Errorf("%s: /api/start = %d %s, want an error status", name, status, body)
			}
		}
		for name, change := range map[string]func(*http.Request){
			"the page itself": func(r *http.Request) {
				r.Header.Set("Origin", "http://127.0.0.1:8080")
				r.Header.Set("Sec-Fetch-Site", "same-origin")
			},
			"localhost":        func(r *http.Request) { r.Host = "localhost:8080" },
			"IPv6":             func(r *http.Request) { r.Host, r.RemoteAddr = "[::1]:8080", "[::1]:50000" },
			"without the port": func(r *http.Request) { r.Host = "127.0.0.1" },
		} {
			if status, body := post(d, "/api/start", "{}", change); status != 200 {
				t.Errorf("%s: POST /api/start = %d %s, want 200", name, status, body)
			}
		}
		if len(c.commands) != 4 {
			t.Errorf("commands = %q, want 4 of them", c.commands)
		}
	})
}

func TestPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(newFakeCluster(t, 1))
		defer d.Close()
		for path, want := range map[string]string{"/": "text/html", "/app.js": "text/javascript", "/tutorials.html": "text/html", "/style.css": "text/css", "/icon.svg": "image/svg+xml"} {
			if w := get(d, path); w.Code != 200 || !strings.HasPrefix(w.Header().Get("Content-Type"), want) || w.Header().Get("Content-Security-Policy") != contentSecurityPolicy {
				t.Errorf("GET %s = %d %v, want 200 with type %s and the Content-Security-Policy", path, w.Code, w.Header(), want)
			}
		}
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost/", nil)
		r.URL.Path = ""
		d.ServeHTTP(w, r)
		if w.Code != 301 || w.Header().Get("Location") != "/_shoal/" {
			t.Errorf("without the last slash: %d to %q", w.Code, w.Header().Get("Location"))
		}
	})
}

// shown returns the latest state, without counting as a visit.
func (d *Dashboard) shown() *pageState { return d.latest.Load() }

func (s *pageState) lastPoint() point { return s.Points[len(s.Points)-1] }

// hasLoad reports whether the chart is still moving.
func (s *pageState) hasLoad() bool { return len(s.Points) > 0 && s.lastPoint().Time == s.Time }

// open asks for the state like a page in the background, until closePage is called.
func (d *Dashboard) open() (closePage func()) {
	closed := make(chan struct{})
	get(d, "/api/state")
	go func() {
		for {
			select {
			case <-time.After(time.Minute):
				get(d, "/api/state")
			case <-closed:
				return
			}
		}
	}()
	return func() { close(closed) }
}

// The first page starts a load. Without a page a load ends after a while, and starts again with the
// next page.
func TestFirstLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(newFakeCluster(t, 1))
		defer d.Close()
		time.Sleep(time.Minute)
		if s := d.shown(); s.Load.Allowed != 0 || s.hasLoad() {
			t.Errorf("a load without a page: %+v", s)
		}
		closePage := d.open()
		time.Sleep(10 * time.Second)
		s := d.shown()
		if l := s.Load; l.loadForm != firstLoad || l.Number != 1 || l.PerSecond != 250 || l.Allowed < 2450 || l.Allowed > 2550 || l.Over != 0 || l.Bound != 0 {
			t.Errorf("load = %+v, want the first load, with 250 per second, 2450 to 2550 allowed, and Over and Bound 0", l)
		}
		if p := s.lastPoint(); p.Began != 60_000 || p.Most != float64(50+250*(p.Time-p.Began)/1000) || float64(p.Allowed[1]) < p.Most-10 || float64(p.Allowed[1]) > p.Most || p.Denied < 3300 {
			t.Errorf("point = %+v, want Began 60000, Most 50 plus 250 per second, up to 10 fewer allowed, and at least 3300 denied", p)
		}

		small := loadForm{Users: 1, Rate: 1, Limit: "1/minute"}
		post(d, "/api/load", string(encode(small)), nil)
		time.Sleep(loadtest.MaxDuration + time.Second)
		if s := d.shown(); !s.hasLoad() {
			t.Error("the load has ended although a page is open")
		}
		closePage()
		time.Sleep(visitTTL + loadtest.MaxDuration)
		if s := d.shown(); s.hasLoad() {
			t.Error("the load goes on without a page")
		}
		defer d.open()()
		time.Sleep(time.Second)
		if s := d.shown(); !s.hasLoad() || s.Load.Number != 3 || s.Load.loadForm != small {
			t.Errorf("update = %+v, want a point, and load 3 with the form %+v", s, small)
		}
	})
}

// Standalone replicas share no limit. So two of them allow twice the limit, and the page must
// say so.
func TestLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(newFakeCluster(t, 2))
		defer d.Close()
		defer d.open()()
		if status, body := post(d, "/api/load", `{"rate":200,"users":1,"limit":"10/second burst 5"}`, nil); status != 200 {
			t.Fatalf("POST /api/load = %d %s, want 200", status, body)
		}
		time.Sleep(5*time.Second - time.Millisecond)
		s := d.shown()
		if l := s.Load; l.Allowed < 100 || l.Allowed > 110 || l.Over < l.Allowed/2-1 || l.Over > l.Allowed/2+1 || s.Unity != apart || l.PerSecond != 10 {
			t.Errorf("load = %+v, want 100 to 110 allowed, half of them over the limit, replicas that are apart, and PerSecond 10", l)
		}
		if len(s.Replicas) != 2 || s.Replicas[0].State != "ready" || s.Replicas[0].Share != 1 || s.lastPoint().Allowed[1]+s.lastPoint().Allowed[2] != s.Load.Allowed {
			t.Errorf("replicas = %+v, point = %+v; want 2 replicas, the first ready with Share 1, and %d allowed in total", s.Replicas, s.lastPoint(), s.Load.Allowed)
		}
		if status, body := post(d, "/api/count", "", nil); status != 200 {
			t.Errorf("POST /api/count = %d %s, want 200", status, body)
		}
		time.Sleep(time.Second)
		if again := d.shown(); again.Load.Allowed > 25 || again.Load.Over > 15 || again.Load.Number != s.Load.Number || again.lastPoint().Allowed[1] <= s.lastPoint().Allowed[1] {
			t.Errorf("update after the reset = %+v, before = %+v; want the same load with at most 25 allowed and 15 over, and a chart that continues", again, s)
		}
	})
}

// The page tells a slow machine from a fault by the requests that were sent, so those count even if no
// replica answers.
func TestUnansweredRequestsCountAsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 1)
		c.replicas[0].Frozen = true
		d := New(c)
		defer d.Close()
		defer d.open()()
		post(d, "/api/load", `{"users":1,"rate":10,"limit":"10/minute"}`, nil)
		time.Sleep(70 * time.Second)
		p := d.shown().lastPoint()
		if p.Sent < 695 || p.Sent > 705 || p.allAllowed()+p.Denied != 0 {
			t.Errorf("counts after 70 s = %+v, want about 700 sent, and none answered", p.counts)
		}
		if sent := p.Minute.Sent; sent < 595 || sent > 605 {
			t.Errorf("sent in the last minute = %d, want about 600", sent)
		}
	})
}

// Two standalone replicas stand for the sides of a split. Each allows a whole window.
func TestDoubledWindowIsOver(t *testing.T) {
	for _, limit := range []string{"100/minute fixed", "100/minute sliding"} {
		synctest.Test(t, func(t *testing.T) {
			d := New(newFakeCluster(t, 2))
			defer d.Close()
			post(d, "/api/split", "", nil)
			post(d, "/api/load", string(encode(loadForm{Users: 5, Rate: 600, Limit: limit})), nil)
			time.Sleep(3 * time.Second)
			if l := d.shown().Load; l.Allowed != 1000 || l.Over != 500 || l.Bound < l.Over {
				t.Errorf("%s: load = %+v, want 1000 allowed, and 500 over within the bound", limit, l)
			}
		})
	}
}

// While one side of a split has no replica, no two replicas decide for the same user.
func TestSplitWithAnEmptySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 2)
		both := c.replicas
		d := New(c)
		defer d.Close()
		post(d, "/api/split", "", nil)
		for _, step := range []struct {
			replicas []Replica
			want     string
		}{{both, "for 5."}, {both[:1], "for 5."}, {both, "for 10."}} {
			c.setReplicas(step.replicas)
			time.Sleep(5*time.Second + 250*time.Millisecond)
			if got := d.shown().Load.Reasons; !strings.Contains(strings.Join(got, " "), step.want) {
				t.Errorf("reasons after 5 s with %d replicas = %q, want %q", len(step.replicas), got, step.want)
			}
		}
	})
}

// "Count again" refills no bucket, so a fresh burst after it is over the limit.
func TestCountAgainGrantsNoBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 2)
		both := c.replicas
		c.setReplicas(both[:1])
		d := New(c)
		defer d.Close()
		post(d, "/api/load", `{"users":5,"rate":100,"limit":"10/minute"}`, nil)
		time.Sleep(2 * time.Second)
		post(d, "/api/count", "", nil)
		c.setReplicas(both)
		post(d, "/api/split", "", nil)
		time.Sleep(3 * time.Second)
		if l := d.shown().Load; l.Allowed != 50 || l.Over != 50 || l.Bound < l.Over {
			t.Errorf("load = %+v, want the second side's 50 allowed, all over the limit and within the bound", l)
		}
	})
}

// A page gets only the points and events that it lacks.
func TestStateSince(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(newFakeCluster(t, 1))
		defer d.Close()
		state := func(query string) (s pageState) {
			setup.Must(t, json.Unmarshal(get(d, "/api/state"+query).Body.Bytes(), &s))
			return s
		}
		post(d, "/api/start", "{}", nil)
		first := state("")
		time.Sleep(time.Second + time.Millisecond)
		post(d, "/api/stop", `{"name":"replica-1"}`, nil)
		all, rest := state(""), state(fmt.Sprintf("?t=%d&event=%d", first.Time, first.Events[0].ID))
		if len(rest.Events) != 1 || rest.Events[0].Text != "replica-1 stops" || len(all.Events) != 2 {
			t.Errorf("new events = %+v of %+v, want only the stop", rest.Events, all.Events)
		}
		if len(rest.Points) == 0 || len(first.Points)+len(rest.Points) != len(all.Points) {
			t.Errorf("%d points and %d new ones, want %d together", len(first.Points), len(rest.Points), len(all.Points))
		}
	})
}

// Requests that an override lets in break no guarantee, and the page says why they passed.
func TestOverridesAreExplained(t *testing.T) {
	for _, o := range []cluster.Override{
		{AllRules: true, Change: "mode off"},
		{AllRules: true, Change: "mode shadow"},
		{Rule: "load 1", AllKeys: true, Change: "500/second"},
		{Rule: "load 1", Key: "user-1", Change: "6/second burst 50"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t, 1)
			d := New(c)
			defer d.Close()
			post(d, "/api/load", `{"users":2,"rate":100,"limit":"5/second"}`, nil)
			time.Sleep(time.Second)
			o.Until, o.By = time.Now().Add(3*time.Second), "ann"
			if _, err := c.replicas[0].Node.Override(t.Context(), o); err != nil {
				t.Fatal(err)
			}
			for _, when := range []string{"during", "after"} {
				time.Sleep(2 * time.Second)
				synctest.Wait()
				s := d.load.Load().status(observation{}, d.now())
				if s.Over == 0 || s.Over > s.Bound || !strings.Contains(fmt.Sprint(s.Reasons), "admin page") {
					t.Errorf("%s %s: status() = %+v, want 0 < Over <= Bound, explained by the override", when, o.Change, s)
				}
			}
		})
	}
}
