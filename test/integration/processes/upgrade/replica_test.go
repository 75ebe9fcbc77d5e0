package upgrade

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/httpapi"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

func TestMain(m *testing.M) {
	child.Main(new(Replica))
	os.Exit(m.Run())
}

const limit = 1000

var rule = bucket.MustRule("api", fmt.Sprint(limit, "/720h fixed"))

// Replica has the methods that the test calls in a child process.
//
// This file is also built against an earlier commit, so it must compile by itself.
type Replica struct {
	replica.Server
	api http.Handler
}

// quotas deny nothing, and return no token while a test runs.
var quotas = []*bucket.Rule{
	bucket.MustRule("fixed", "1000000000/720h fixed"),
	bucket.MustRule("sliding", "1000000000/720h sliding"),
	bucket.MustRule("slack", "1000000000/720h fixed; slack 1000"),
	bucket.MustRule("calendar", fmt.Sprint("1000000000/month calendar from ", (time.Now().UTC().Day()+14)%28+1)),
}

var exports = bucket.MustRule("exports", "1 concurrent")

// providers each let five calls pass in a second. The quota only counts the charges.
var providers = []*bucket.Rule{
	bucket.MustRule("pace", "5/second burst 1; 1000000/720h fixed"),
	bucket.MustRule("window", "10/2s fixed aligned; 1000000/720h fixed"),
	bucket.MustRule("low priority", "5/second; 1000000/720h fixed; low priority 20%"),
}

// Start starts the node, and its JSON API for the rules above.
func (r *Replica) Start(c replica.Config, address *string) (err error) {
	if err := r.Server.Start(c, address); err != nil {
		return err
	}
	rules := slices.Concat(quotas, providers, []*bucket.Rule{exports})
	r.api, err = httpapi.New(r.Node, httpapi.Options{Rule: httpapi.Rules(rules...), NoToken: true})
	return err
}

// Post is a call of the JSON API.
type Post struct {
	Path string
	Body []byte
}

// Reply is the answer to a Post.
type Reply struct {
	Status int
	Body   []byte
}

// Try returns the reply to a call, whatever its status.
func (r *Replica) Try(p Post, reply *Reply) error {
	request, w := httptest.NewRequest(http.MethodPost, "http://localhost"+p.Path, bytes.NewReader(p.Body)), httptest.NewRecorder()
	request.Header.Set("Content-Type", "application/json")
	r.api.ServeHTTP(w, request)
	*reply = Reply{w.Code, w.Body.Bytes()}
	return nil
}

// Post returns the body of a successful call.
func (r *Replica) Post(p Post, body *[]byte) error {
	var reply Reply
	if err := r.Try(p, &reply); err != nil {
		return err
	}
	if reply.Status != http.StatusOK && reply.Status != http.StatusAccepted {
		return fmt.Errorf("%s %s: status %d: %s", p.Path, p.Body, reply.Status, reply.Body)
	}
	*body = reply.Body
	return nil
}

// Line is a key under one of the providers.
type Line struct {
	Provider int // an index
	Key      string
}

// WaitResult says how a call of Wait has ended. The zero value is a turn.
type WaitResult struct {
	IsClosed bool
	Failure  string // any other error
}

// Wait waits for a turn, without a deadline.
func (r *Replica) Wait(l Line, result *WaitResult) error {
	_, err := r.Node.Wait(context.Background(), providers[l.Provider], l.Key, 1)
	if errors.Is(err, bucket.ErrClosed) {
		result.IsClosed = true
	} else if err != nil {
		result.Failure = err.Error()
	}
	return nil
}

// Decision is a part of a decision, and the owner of the key.
type Decision struct {
	Remaining int64
	Degraded  bool
	Owner     string
}

// Take takes a token of a key.
func (r *Replica) Take(key string, result *Decision) error {
	d, err := r.Node.Take(context.Background(), rule, key, 1)
	*result = Decision{d.Remaining, d.Degraded, r.Node.Locate(rule, key).Assigned}
	return err
}

// IsSlotFree reports whether a key can get a slot of the exports.
func (r *Replica) IsSlotFree(key string, isFree *bool) error {
	release, d, err := r.Node.Acquire(context.Background(), exports, key)
	release()
	*isFree = d.Allowed
	return err
}

// Set makes an override in the name of somebody.
func (r *Replica) Set(by string, _ *child.None) error {
	_, err := r.Node.Override(context.Background(), cluster.Override{Rule: "other", AllKeys: true, Change: "2/day", Until: time.Now().Add(time.Hour), By: by})
	return err
}

// process is a running replica.
type process struct {
	*child.Process
	t      *testing.T
	gossip string
}

func start(t *testing.T, c replica.Config, o child.Options) *process {
	t.Helper()
	c.RequestTimeout, c.LogLevel, o.Stderr = 5*time.Second, slog.LevelWarn, t.Output()
	p, gossip, err := replica.Start(t.Context(), c, o)
	must(t, err)
	t.Cleanup(p.Kill)
	return &process{p, t, gossip}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (p *process) take(key string) Decision {
	p.t.Helper()
	d, err := child.Call[string, Decision](p.Process, "Take", key)
	must(p.t, err)
	return d
}

// await waits until the state of a replica is as wanted, and returns it.
func (p *process) await(what string, isWanted func(replica.State) bool) (s replica.State) {
	p.t.Helper()
	must(p.t, replica.Await(func(states []replica.State) error {
		s = states[0]
		if !isWanted(s) {
			return fmt.Errorf("%s waits for %s: %+v", p.Name, what, s)
		}
		return nil
	}, p.Process))
	return s
}

// stop ends a replica as a deploy does.
func (p *process) stop() { must(p.t, replica.Leave(p.Process)) }

// crash kills a replica as soon as its standbys have all changes.
func (p *process) crash() {
	before := p.await("its copies", func(s replica.State) bool { return s.CopyLag == 0 })
	// The next copy has one more change, and all that are earlier.
	for i := 0; p.take(fmt.Sprint("marker", i)).Owner != p.Name; i++ {
	}
	p.await("its copies", func(s replica.State) bool {
		return s.CopyLag == 0 && s.Status.Ownership.CopiedBytes > before.Status.Ownership.CopiedBytes
	})
	p.Kill()
}
