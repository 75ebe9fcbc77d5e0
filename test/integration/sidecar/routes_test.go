//go:build programs

package sidecar

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// One table of requests shows that no client escapes limit and hold, in any framework.
//
// Every application serves these routes with GET, and with HEAD if its framework does that by itself.
// It counts by the query's "key". To "work" is to GET $WORK_URL?key=KEY and await the response, so the
// test sees which handlers run, and decides when they end.
//
//	/limited         limit by the rule three, and answer 200
//	/nested/limited  the same, in a mounted application or a router
//	/own             the same, but refuse with the denial's headers and the body "denied by RULE"
//	/twice           limit by ten, then by three, and answer 200
//	/work            hold a slot of two, work, and answer 200
//	/queued          the same, after waiting for the slot for up to 10 minutes
//	/stream          hold a slot of two; the body sends "first\n", works, and sends "last\n"
//	/fail            hold a slot of two, and throw an error
//	/uncaught        take from three, answer 200, and catch nothing
//	/caught          take from three, answer 200, but throw another error after catching a denial
//	/socket          a WebSocket: limit by ten, hold a slot of two, and stay open
const routeRules = `rules:
  ten: 10/day
  three: 3/day
  two: 2 concurrent
`

// A routeApp serves these routes with one framework, server and arrangement of middleware.
type routeApp struct {
	name string
	// start runs it until the end of the test. env has SHOAL_URL and WORK_URL.
	start func(t *testing.T, env []string) (address string)

	prefix        string // the root path, if the server expects it in requests
	hasWebSockets bool
	dropsWaiters  bool // it notices a client that hangs up while it waits for a slot

	ownRows []routeRow // for routes that only this application has
}

type routeRow struct {
	name  string
	run   func(r *routeTrial)
	needs func(a routeApp) bool // nil for all applications
}

// routeRows is the table. After each row, the work ends, and all slots must become free.
// routes_nightly_test.go adds the long rows.
var routeRows = []routeRow{
	{name: "a limit", run: func(r *routeTrial) { r.useUp("/limited") }},
	{name: "a limit in a nested application", run: func(r *routeTrial) { r.useUp("/nested/limited") }},
	{name: "an own refusal", run: func(r *routeTrial) {
		if got := r.useUp("/own").body; got != "denied by three" {
			r.Errorf("the refusal is %q, want %q", got, "denied by three")
		}
	}},
	{name: "two limits", run: func(r *routeTrial) {
		policies := strings.Join(r.want("/twice", 200).header.Values("RateLimit-Policy"), ", ")
		if strings.Count(policies, "q=10;") != 1 || strings.Count(policies, "q=3;") != 1 {
			r.Errorf("RateLimit-Policy = %q, want each limit once", policies)
		}
		r.want("/twice", 200)
		r.want("/twice", 200)
		r.wantDenial("/twice")
		if got := r.sidecar.used(r.T, "ten", r.key); got != 4 {
			r.Errorf("the first limit has counted %d requests, want 4", got)
		}
	}},
	{name: "spellings of a limited path", run: func(r *routeTrial) {
		r.useUp("/limited")
		for _, method := range []string{"GET", "HEAD"} {
			for _, path := range spellingsOf("limited") {
				if got := r.send(method, path).await(); got.status == 200 {
					r.Errorf("%s %s = 200, want a refusal", method, path)
				}
			}
		}
	}},
	{name: "spellings of a path with slots", run: func(r *routeTrial) {
		r.fill("/work")
		for _, method := range []string{"GET", "HEAD"} {
			for _, path := range spellingsOf("work") {
				r.send(method, path).await()
			}
		}
	}},
	{name: "a slot lasts as long as its handler", run: func(r *routeTrial) {
		holders := r.fill("/work")
		r.endWork()
		for _, holder := range holders {
			holder.want(200)
		}
	}},
	{name: "a slot lasts as long as its stream", run: func(r *routeTrial) {
		holders := r.fill("/stream")
		r.endWork()
		for _, holder := range holders {
			if got := holder.want(200).body; got != "first\nlast\n" {
				r.Errorf("the body is %q, want both lines", got)
			}
		}
	}},
	{name: "requests in a row", run: func(r *routeTrial) {
		r.endWork()
		for range 3 {
			for _, path := range []string{"/work", "/stream"} {
				r.want(path, 200)
				r.awaitFreeSlots()
			}
		}
	}},
	{name: "HEAD", run: func(r *routeTrial) {
		for _, path := range []string{"/stream", "/stream", "/stream", "/work", "/work", "/work"} {
			r.begin("HEAD", path)
		}
	}},
	{name: "a waiter gets the next slot", run: func(r *routeTrial) {
		r.fill("/work")
		waiter := r.send("GET", "/queued")
		r.letItNotice()
		r.endWork()
		waiter.want(200)
	}},
	{name: "hang-ups right after the request", run: func(r *routeTrial) {
		for i := range 12 {
			request := r.send("GET", []string{"/work", "/stream"}[i%2])
			time.Sleep(time.Duration(i) * 500 * time.Microsecond)
			request.hangUp()
		}
		r.letItNotice()
	}},
	{name: "a hang-up in the queue", run: func(r *routeTrial) {
		r.fill("/work")
		waiter := r.send("GET", "/queued")
		r.letItNotice()
		waiter.hangUp()
		r.letItNotice()
		r.endWork()
		r.letItNotice()
		if got := r.work.begun.Load(); r.app.dropsWaiters && got != 2 {
			r.Errorf("%d handlers have run, want only the 2 that didn't wait", got)
		}
	}},
	{name: "hang-ups during the handler", run: func(r *routeTrial) { r.hangUpAgainAndAgain("/work") }},
	{name: "hang-ups during the stream", run: func(r *routeTrial) { r.hangUpAgainAndAgain("/stream") }},
	{name: "pipelining", run: func(r *routeTrial) {
		first := r.pipeline("/work")
		r.endWork()
		if got := first.await().status; got != 200 && got != 429 {
			r.Errorf("the first status is %d, want 200, or 429 if later requests were faster", got)
		}
	}},
	{name: "pipelining and a hang-up", run: func(r *routeTrial) {
		r.pipeline("/work").hangUp()
		r.hangUpAgainAndAgain("/work")
	}},
	{name: "a handler fails", run: func(r *routeTrial) {
		for range 3 {
			r.want("/fail", 500)
			r.awaitFreeSlots()
		}
	}},
	{name: "a handler's own denial", run: func(r *routeTrial) {
		r.useUp("/limited")
		r.wantDenial("/uncaught")
	}},
	{name: "a handler catches a denial, and then fails", run: func(r *routeTrial) {
		r.useUp("/limited")
		r.want("/caught", 500)
	}},
	{name: "WebSockets", needs: func(a routeApp) bool { return a.hasWebSockets }, run: func(r *routeTrial) {
		sockets := []*routeRequest{r.handshake(101), r.handshake(101)}
		for range 8 {
			r.handshake(429)
		}
		for _, socket := range sockets {
			socket.hangUp()
		}
		r.awaitFreeSlots()
		r.handshake(429) // the eleventh
	}},
}

// spellingsOf returns paths that some router leads to /name.
func spellingsOf(name string) []string {
	paths := []string{"/" + strings.ToUpper(name), fmt.Sprintf("/%%%x%s", name[0], name[1:])}
	for _, format := range []string{"/%s", "//%s", "/%%2F%s", "/./%s", "/a/../%s", "/%s/", "/%s%%0A", "/%s;a"} {
		paths = append(paths, fmt.Sprintf(format, name))
	}
	return paths
}

// testRoutes runs the table against applications. The rows mostly wait, so they run together.
func testRoutes(t *testing.T, applications []routeApp) {
	s := startSidecars(t, 1, routeRules)[0]
	var byKey sync.Map // the *routeWork of each row
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if work, ok := byKey.Load(r.FormValue("key")); ok {
			work.(*routeWork).run(r)
		}
	}))
	t.Cleanup(server.Close)
	for i, app := range applications {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			address := app.start(t, append(s.env(), "WORK_URL="+server.URL))
			var rows sync.WaitGroup
			defer rows.Wait()
			for j, row := range slices.Concat(routeRows, app.ownRows) {
				if row.needs != nil && !row.needs(app) {
					continue
				}
				r := &routeTrial{app: app, address: address, sidecar: s, key: fmt.Sprintf("%d-%d", i, j), work: newRouteWork()}
				byKey.Store(r.key, r.work)
				rows.Go(func() { t.Run(row.name, func(t *testing.T) { r.play(t, row) }) })
			}
		})
	}
}

// routeWork is the work of the handlers for one key.
type routeWork struct {
	running chan struct{} // has an element for each handler, and room for the limit
	ended   chan struct{} // once it is closed, work takes no time
	begun   atomic.Int64
	excess  atomic.Int64 // the handlers that began beside two others
	isBrief atomic.Bool  // work ends by itself, and is never cancelled
}

func newRouteWork() *routeWork {
	return &routeWork{running: make(chan struct{}, 2), ended: make(chan struct{})}
}

func (w *routeWork) run(r *http.Request) {
	if w.isBrief.Load() {
		w.runBriefly()
		return
	}
	select {
	case w.running <- struct{}{}:
		defer func() { <-w.running }()
	case <-r.Context().Done():
		return
	case <-time.After(pause): // a handler that was cancelled may have left without our noticing yet
		w.excess.Add(1)
		return
	}
	w.begun.Add(1)
	select {
	case <-w.ended:
	case <-r.Context().Done():
	}
}

func (w *routeWork) runBriefly() {
	select {
	case w.running <- struct{}{}:
		w.begun.Add(1)
		time.Sleep(rand.N(stormStep))
		<-w.running
	default:
		w.excess.Add(1)
	}
}

// A routeTrial is one row against one application, with a key of its own.
type routeTrial struct {
	*testing.T
	app     routeApp
	address string
	sidecar *sidecar
	key     string
	work    *routeWork
	endWork func()
}

func (r *routeTrial) play(t *testing.T, row routeRow) {
	r.T, r.endWork = t, sync.OnceFunc(func() { close(r.work.ended) })
	defer r.endWork()
	row.run(r)
	r.endWork()
	r.awaitFreeSlots()
	if n := r.work.excess.Load(); n > 0 {
		r.Errorf("%d handlers have run beyond the limit of 2", n)
	}
}

func (r *routeTrial) awaitFreeSlots() {
	r.Helper()
	program.AwaitTrue(r, "free slots", func() bool { return r.sidecar.used(r.T, "two", r.key) == 0 })
}

// letItNotice gives the application time for something that the test can't see. The requests make sure
// that it has had the CPU before and after that time.
func (r *routeTrial) letItNotice() {
	r.want("/absent", 404)
	time.Sleep(200 * time.Millisecond)
	r.want("/absent", 404)
}

// useUp makes the three requests that a path allows, and returns the denial of the fourth.
func (r *routeTrial) useUp(path string) routeResponse {
	r.Helper()
	for range 3 {
		if got := r.want(path, 200).header; got.Get("RateLimit") == "" {
			r.Errorf("the headers of %s are %v, want RateLimit", path, got)
		}
	}
	return r.wantDenial(path)
}

// fill returns two requests whose handlers are at work, and checks that a third is denied.
func (r *routeTrial) fill(path string) []*routeRequest {
	r.Helper()
	holders := []*routeRequest{r.begin("GET", path), r.begin("GET", path)}
	r.wantDenial(path)
	return holders
}

func (r *routeTrial) hangUpAgainAndAgain(path string) {
	for range 4 {
		r.begin("GET", path).hangUp()
		r.letItNotice()
	}
}

// hangUpAndEndWork also checks that the client for Node.js notices the end of the work.
func (r *routeTrial) hangUpAndEndWork(path string) {
	r.hangUpAgainAndAgain(path)
	r.endWork()
	ended := time.Now()
	r.awaitFreeSlots()
	if time.Since(ended) > time.Minute {
		r.Error("the slots were freed only by the limit of two minutes on stuck work")
	}
}

// stormStep is the longest time for which a storm's handlers work, and its clients stay. It exceeds the
// interval at which the client for Node.js polls for the end of work.
const stormStep = 80 * time.Millisecond

// stormHandlers is the length of a storm. routes_nightly_test.go raises it.
var stormHandlers int64 = 30

// storm sends requests from several clients, which hang up at random times, until enough handlers have run.
func (r *routeTrial) storm(paths ...string) {
	r.work.isBrief.Store(true)
	for goal := int64(1); goal <= stormHandlers; goal++ {
		program.AwaitTrue(r, "a handler", func() bool {
			if r.work.begun.Load() >= goal {
				return true
			}
			var clients sync.WaitGroup
			for range 4 {
				request := r.send("GET", paths[rand.N(len(paths))])
				clients.Go(func() {
					time.Sleep(rand.N(stormStep) >> rand.N(6)) // the early steps are short
					request.hangUp()
				})
			}
			clients.Wait()
			return false
		})
	}
}

// pipeline sends four requests at once on one connection, and returns the first when work has begun.
func (r *routeTrial) pipeline(path string) *routeRequest {
	first := r.write("GET", path, strings.Repeat(r.text("GET", path, ""), 4))
	program.AwaitTrue(r, "a handler", func() bool { return r.work.begun.Load() > 0 })
	r.letItNotice()
	return first
}

func (r *routeTrial) handshake(status int) *routeRequest {
	r.Helper()
	const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
	request := r.write("GET", "/socket", r.text("GET", "/socket", upgrade))
	request.want(status)
	return request
}

func (r *routeTrial) want(path string, status int) routeResponse {
	r.Helper()
	request := r.send("GET", path)
	defer request.hangUp()
	return request.want(status)
}

func (r *routeTrial) wantDenial(path string) routeResponse {
	r.Helper()
	denial := r.want(path, 429)
	if len(denial.header.Values("Retry-After")) != 1 || denial.header.Get("RateLimit") == "" {
		r.Errorf("the denial of %s has the headers %v, want one Retry-After, and RateLimit", path, denial.header)
	}
	return denial
}

// begin sends a request, and waits until a handler is at work or the response has ended.
func (r *routeTrial) begin(method, path string) *routeRequest {
	r.Helper()
	before := r.work.begun.Load()
	request := r.send(method, path)
	program.AwaitTrue(r, "a handler or a response", func() bool { return r.work.begun.Load() > before || len(request.response) > 0 })
	return request
}

func (r *routeTrial) send(method, path string) *routeRequest {
	return r.write(method, path, r.text(method, path, ""))
}

// text returns a request. Go's client would clean some paths, and can't pipeline.
func (r *routeTrial) text(method, path, headers string) string {
	return fmt.Sprintf("%s %s%s?key=%s HTTP/1.1\r\nHost: %s\r\n%s\r\n", method, r.app.prefix, path, r.key, r.address, headers)
}

// write sends text on a new connection, which stays open until hangUp or the end of the row.
func (r *routeTrial) write(method, path, text string) *routeRequest {
	conn, err := net.Dial("tcp", r.address)
	setup.Must(r.T, err)
	request := &routeRequest{t: r.T, name: method + " " + path, conn: conn, response: make(chan routeResponse, 1)}
	r.Cleanup(request.hangUp)
	_, err = io.WriteString(conn, text)
	setup.Must(r.T, err)
	go func() { request.response <- readRouteResponse(conn, method) }()
	return request
}

type routeRequest struct {
	t        *testing.T
	name     string
	conn     net.Conn
	response chan routeResponse
}

type routeResponse struct {
	status int
	header http.Header
	body   string
	err    error
}

func readRouteResponse(conn net.Conn, method string) routeResponse {
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		return routeResponse{err: err}
	}
	body, err := io.ReadAll(response.Body)
	return routeResponse{response.StatusCode, response.Header, string(body), err}
}

func (q *routeRequest) hangUp() { q.conn.Close() }

func (q *routeRequest) await() routeResponse {
	q.t.Helper()
	q.conn.SetReadDeadline(time.Now().Add(program.WaitTimeout))
	response := <-q.response
	if response.err != nil {
		q.t.Fatalf("%s: %v", q.name, response.err)
	}
	return response
}

func (q *routeRequest) want(status int) routeResponse {
	q.t.Helper()
	response := q.await()
	if response.status != status {
		q.t.Fatalf("%s = %d with %.200q, want %d", q.name, response.status, response.body, status)
	}
	return response
}
