// Package dashboard serves a web page that shows the replicas of the demo at work, and lets a user
// start, stop, freeze, kill and split them, or kill a whole zone.
//
//	d := dashboard.New(cluster)
//	defer d.Close()
//	mux.Handle("/_shoal/", http.StripPrefix("/_shoal", d))
//
// The page is embedded and loads nothing from other hosts.
//
// # Load
//
// Opening the page starts a small load, which the user can replace. Package loadtest compares the
// allowed requests with the limit. The page shows how many were over the limit, and how many
// Shoal's guarantees allow after crashes and splits.
//
// # Data
//
// The dashboard observes all replicas and the network every 100 ms, and after each command. What the
// page says about the cluster follows from these observations (journal.go). In each split, the dashboard
// also charges a daily quota on both sides, and shows the merged count afterwards (split_quota.go).
//
// The page asks for the latest state five times a second. It keeps no request open, because a
// browser has only six connections to a host for all its tabs.
//
// # Access
//
// Everybody who reaches the page can read. Commands are accepted only from the same host and
// from the page itself, so other web sites can't send commands. See access.go.
package dashboard

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// MaxReplicaNumber is the highest number that a replica can have.
const MaxReplicaNumber = 31

// Replica is a replica of the demo.
type Replica struct {
	Node    *cluster.Node
	Number  int         // 1 to MaxReplicaNumber; a later replica may reuse the number
	Zone    string      // cluster.Config.Zone
	Address string      // host:port for HTTP clients
	Leaving bool        // the replica is shutting down gracefully
	Frozen  bool        // the replica is paused, and receives no load
	Killed  func() bool // reports whether the replica was killed
}

// Cluster controls the replicas. The methods are safe for concurrent use, and don't wait until the
// replicas agree.
type Cluster interface {
	// Replicas returns the live replicas, and those that are being stopped.
	Replicas() []Replica
	// Start starts the named replica again after it was stopped or killed, or a new replica if name
	// is empty. It returns the replica's name.
	Start(ctx context.Context, name string) (string, error)
	Stop(name string) error
	// Kill crashes the named replicas at the same time. On error it kills none.
	Kill(names ...string) error
	// Freeze stops a replica like SIGSTOP, until thaw is called.
	Freeze(name string) (thaw func(), err error)
	// Split cuts the network in two, until Heal is called.
	Split() error
	Heal()
	// Sides returns the side of each replica by name, 0 or 1, or nil if the network isn't split. A
	// replica keeps its side when it starts again.
	Sides() map[string]int
}

// Dashboard serves the page. A Dashboard is safe for concurrent use.
type Dashboard struct {
	cluster Cluster
	handler http.Handler
	began   time.Time

	ctx     context.Context // canceled by Close, to stop all goroutines
	cancel  context.CancelFunc
	running sync.WaitGroup

	replicas  atomic.Pointer[[]Replica] // the replicas as of the last poll
	load      atomic.Pointer[load]      // current simulated traffic; never nil, but may have ended
	latest    atomic.Pointer[pageState]
	lastVisit atomic.Pointer[time.Time] // when a page last asked for the state, or nil

	// mu is held during a command or a poll, so that no observation sees half of a command.
	mu       sync.Mutex
	closed   bool
	observed observation // the result of the last poll
	journal  journal
	events   events
	chart    chart

	endSplitQuota func() // stops following the latest splitQuota
	splitNews     event  // the latest log line about a splitQuota
}

// New returns a Dashboard that polls c until Close is called.
func New(c Cluster) *Dashboard {
	d := &Dashboard{cluster: c, began: time.Now(), journal: newJournal(observe(c)), endSplitQuota: func() {}}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.handler = d.routes()
	l, err := newLoad(nil, firstLoad, 0)
	if err != nil { // impossible, see TestFirstLoad
		panic(err)
	}
	l.ended.Store(true)
	d.load.Store(l)
	d.poll()
	d.publish()
	d.running.Go(d.run)
	return d
}

// ServeHTTP implements http.Handler.
func (d *Dashboard) ServeHTTP(w http.ResponseWriter, r *http.Request) { d.handler.ServeHTTP(w, r) }

// Close ends the load, and waits for all goroutines. Later commands fail.
func (d *Dashboard) Close() {
	d.cancel()
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.running.Wait()
}

// now returns the time since New.
func (d *Dashboard) now() time.Duration { return time.Since(d.began) }

const (
	pollInterval   = 100 * time.Millisecond
	pollsPerUpdate = 2
)

// run polls the cluster until Close.
func (d *Dashboard) run() {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for i := 1; ; i++ {
		select {
		case <-d.ctx.Done():
			return
		case <-ticker.C:
		}
		d.mu.Lock()
		d.poll()
		if i%pollsPerUpdate == 0 {
			d.publish()
		}
		d.mu.Unlock()
	}
}

// poll observes the cluster, logs what has happened, and updates the bound on requests admitted over the
// limit. commands are the log lines of commands that have just run. They get the same time as the
// observation, so that a later "after 1.3 s" in the log counts from the command. The caller holds mu.
func (d *Dashboard) poll(commands ...line) {
	last, o, now := d.observed, observe(d.cluster), d.now()
	d.observed = o
	d.replicas.Store(new(o.plainReplicas()))
	for _, l := range append(commands, d.journal.advance(o, now)...) {
		d.events.add(now, l.kind, l.text)
	}
	t := d.load.Load().tally.Load()
	if o.hasTakeoverSince(last) {
		t.overshootBound.recordTakeover(now)
	}
	if o.hasLostCopiesSince(last) {
		t.overshootBound.recordLostCopies()
	}
	t.overshootBound.observe(now, t.allowed.Load(), o.unityOfRunning())
}
