//go:build programs

package sidecar

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// A behavior is a row of the table that all three clients must pass, in both ways.
type behavior struct {
	name string
	run  func(*trial)
}

// way says how calls reach the sidecar. A client uses plain HTTP if its Upgrade is refused.
type way string

const (
	overStream way = "stream"
	overHTTP   way = "HTTP"
)

// rowsAtOnce bounds the rows of each client, so that their start doesn't stall its process.
const rowsAtOnce = 16

// To run one row: go test -tags programs ./sidecar -run 'TestBehaviors/AsyncShoal/stream/a_late_ticket'
func TestBehaviors(t *testing.T) {
	t.Parallel()
	both := slices.Concat(chargeBehaviors, failureBehaviors, waitBehaviors, ticketBehaviors, slotBehaviors, cancelBehaviors)
	tables := map[way][]behavior{overStream: slices.Concat(both, streamBehaviors), overHTTP: slices.Concat(both, httpBehaviors)}
	shared := startSharedAPI(t)
	var rows group
	defer rows.Wait()
	for _, kind := range clientKinds {
		d := kind.start(t, kind.project(t))
		places := make(chan struct{}, rowsAtOnce)
		for w, table := range tables {
			for _, b := range table {
				rows.run(t, fmt.Sprintf("%s/%s/%s", kind.name, w, b.name), func(row *testing.T) {
					places <- struct{}{}
					defer func() { <-places }()
					b.run(&trial{T: row, table: t, kind: kind, way: w, driver: d, api: shared, key: row.Name()})
				})
			}
		}
	}
}

// sharedAPI is the real JSON API of a standalone node.
type sharedAPI struct {
	handler  http.Handler // needs the token
	observer *sidecar     // for the test's own calls
}

func startSharedAPI(t *testing.T) sharedAPI {
	log := slog.New(slog.DiscardHandler) // rows send wrong tokens
	node, err := cluster.Start(t.Context(), cluster.Config{Log: log})
	setup.Must(t, err)
	t.Cleanup(func() { node.Close() })
	// No token comes back during a test, except under the last three.
	rules := httpapi.Rules(
		bucket.MustRule("api", "3/year"), bucket.MustRule("rows", "10000/day fixed"),
		bucket.MustRule("one", "1 concurrent"), bucket.MustRule("many", "50 concurrent"),
		bucket.MustRule("plan", "10/hour; quota = 1000/year calendar"),
		bucket.MustRule("slow", "1/30 minutes"),
		bucket.MustRule("queue", "5/second leaky burst 20"),
		bucket.MustRule("provider", "19/second burst 1; 10000/day fixed"),
		bucket.MustRule("tickets", "1/2 seconds; 10000/day fixed"),
	)
	handler, err := httpapi.New(node, httpapi.Options{Rule: rules, Token: credential.New(token), X: httpmw.XRateLimit(), Log: log})
	setup.Must(t, err)
	open, err := httpapi.New(node, httpapi.Options{Rule: rules, NoToken: true})
	setup.Must(t, err)
	observer := newFront(t, open)
	observer.start()
	return sharedAPI{handler, &sidecar{api: observer.address}}
}

// A front is a server that keeps its address while it is down.
type front struct {
	t       *testing.T
	address string
	handler http.Handler
	server  *http.Server

	connections atomic.Int64 // that it has accepted
}

func newFront(t *testing.T, handler http.Handler) *front {
	// This listener keeps other fronts off the port. No other test may use the front's IP address, not even
	// to connect from, because its closed connections keep their ports for a minute.
	reservation, err := net.Listen("tcp", "127.0.0.1:0")
	setup.Must(t, err)
	t.Cleanup(func() { reservation.Close() })
	return &front{t: t, address: strings.Replace(reservation.Addr().String(), "127.0.0.1", "127.200.0.1", 1), handler: handler}
}

func (f *front) url() string { return "http://" + f.address }

func (f *front) start() {
	listener, err := net.Listen("tcp", f.address)
	if err != nil {
		f.t.Error(err) // not Fatal, because this can be the goroutine of a subtest
		return
	}
	server := &http.Server{Handler: f.handler, ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			f.connections.Add(1)
		}
	}}
	go server.Serve(listener)
	f.t.Cleanup(func() { server.Close() })
	f.server = server
}

func (f *front) stop() error { return f.server.Shutdown(context.Background()) }

// A trial is one behavior of one client in one way.
type trial struct {
	*testing.T
	// table owns the ports, because a client may go on calling after its row, and must not reach another.
	table  *testing.T
	kind   clientKind
	way    way
	driver *driver
	api    sharedAPI
	key    string // no other trial has it

	plainCalls atomic.Int64 // that have reached the real API
}

// ownDriver gives the trial a process of its own, as it needs to cancel jobs or to block the event loop.
func (r *trial) ownDriver(env ...string) {
	r.driver = r.kind.start(r.T, r.driver.dir, env...)
}

// handler returns the real API, which refuses streams unless they are the trial's way.
func (r *trial) handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.URL.Path != "/stream" {
			r.plainCalls.Add(1)
		} else if r.way == overHTTP {
			http.NotFound(w, request)
			return
		}
		r.api.handler.ServeHTTP(w, request)
	})
}

func (r *trial) newFront() *front { return newFront(r.table, r.handler()) }

func (r *trial) clientAt(url string) *client {
	return r.driver.newClient(r.T, fields{"url": url, "token": token})
}

// real returns a client of the real API.
func (r *trial) real() *client {
	f := r.newFront()
	f.start()
	return r.clientAt(f.url())
}

// mocked returns a client of a mock.
func (r *trial) mocked() (*client, *mock) {
	m := startMock(r.T, r.table, r.way)
	return r.clientAt(m.server.URL + mockPath), m
}

// streaming is like mocked, and waits until the client uses a stream. On a busy machine, it can find the
// first Upgrade too slow, and use plain HTTP for a while.
func (r *trial) streaming() (*client, *mock) {
	c, m := r.mocked()
	program.AwaitTrue(r.T, "a stream", func() bool {
		j := c.call("/usage", r.of("api"))
		call := m.next("/usage").reply(doneReply())
		j.ok()
		return call.stream != nil
	})
	return c, m
}

// checkWay checks that some work of a client at the real API goes the trial's way. It repeats the work
// for the same reason as streaming.
func (r *trial) checkWay(work func()) {
	program.AwaitTrue(r.T, "calls over "+string(r.way), func() bool {
		r.plainCalls.Store(0)
		work()
		return (r.plainCalls.Load() > 0) == (r.way == overHTTP)
	})
}

// of returns the fields for a rule and the trial's key, and further ones as pairs of a name and a value.
func (r *trial) of(rule string, pairs ...any) fields {
	return with(fields{"rule": rule, "key": r.key}, pairs...)
}

func with(f fields, pairs ...any) fields {
	f = maps.Clone(f)
	for i := 0; i < len(pairs); i += 2 {
		f[pairs[i].(string)] = pairs[i+1]
	}
	return f
}

// used returns what the key has used of a rule's last limit.
func (r *trial) used(rule string) int64 { return r.api.observer.used(r.T, rule, r.key) }

func (r *trial) checkUsed(rule string, want int64) {
	r.Helper()
	if got := r.used(rule); got != want {
		r.Errorf("the key has used %d of %s, want %d", got, rule, want)
	}
}

func (r *trial) awaitUsed(rule string, want int64) {
	r.Helper()
	program.AwaitTrue(r.T, fmt.Sprintf("the key to have used %d of %s", want, rule), func() bool { return r.used(rule) == want })
}
