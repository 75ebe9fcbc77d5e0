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
// One goroutine polls all replicas every 100 ms, and publishes an update for the page five times a
// second. Each browser receives the latest update by server-sent events. A slow browser misses
// updates, and slows down neither the replicas nor other browsers.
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
	Side    int         // 0, or 1 for the second side of a split
	Leaving bool        // the replica is shutting down gracefully
	Frozen  bool        // the replica is paused, and receives no load
	Killed  func() bool // reports whether the replica was killed
}

// Cluster controls the replicas. The methods are safe for concurrent use, and don't wait until the
// replicas agree.
type Cluster interface {
	// Replicas returns the live replicas, and those that are being stopped.
	Replicas() []Replica
	// Start starts a replica and returns its name. It may reuse the name of a stopped or killed
	// replica. If name is empty, the new replica gets the lowest free number.
	Start(ctx context.Context, name string) (string, error)
	Stop(name string) error
	// Kill crashes the named replicas at the same time. On error it kills none.
	Kill(names ...string) error
	// Freeze stops a replica like SIGSTOP, until thaw is called.
	Freeze(name string) (thaw func(), err error)
	// Split cuts the network in two, and returns the names on each side. Heal ends the split.
	Split() (sides [2][]string, err error)
	Heal()
}

// Dashboard serves the page. A Dashboard is safe for concurrent use.
type Dashboard struct {
	cluster  Cluster
	handler  http.Handler
	began    time.Time
	latest   *latestUpdate
	events   events
	effects  pendingEffects
	statuses statuses
	chart    chart

	ctx     context.Context // canceled by Close, to stop all goroutines
	cancel  context.CancelFunc
	running sync.WaitGroup

	replicas atomic.Pointer[[]Replica] // the replicas as of the last poll
	load     atomic.Pointer[load]      // current simulated traffic; never nil, but may have ended
	browsers atomic.Int64

	commandMu sync.Mutex // held during a command
	closed    bool
}

// New returns a Dashboard that polls c until Close is called.
func New(c Cluster) *Dashboard {
	d := &Dashboard{cluster: c, began: time.Now(), latest: newLatestUpdate(), effects: newPendingEffects(), statuses: statuses{}}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.handler = d.routes()
	l, err := newLoad(nil, firstLoad, 0)
	if err != nil { // impossible, see TestFirstLoad
		panic(err)
	}
	l.ended.Store(true)
	d.load.Store(l)
	o := d.poll(nil)
	d.publish(o)
	d.running.Go(func() { d.run(o) })
	return d
}

// ServeHTTP implements http.Handler.
func (d *Dashboard) ServeHTTP(w http.ResponseWriter, r *http.Request) { d.handler.ServeHTTP(w, r) }

// Close ends the load and all streams, and waits for all goroutines. Later commands fail.
func (d *Dashboard) Close() {
	d.cancel()
	d.commandMu.Lock()
	d.closed = true
	d.commandMu.Unlock()
	d.running.Wait()
}

// now returns the time since New.
func (d *Dashboard) now() time.Duration { return time.Since(d.began) }

const (
	pollInterval   = 100 * time.Millisecond
	pollsPerUpdate = 2
)

// run polls the replicas until Close. o is the first observation.
func (d *Dashboard) run(o observation) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for i := 1; ; i++ {
		select {
		case <-d.ctx.Done():
			return
		case <-ticker.C:
		}
		if o = d.poll(o); i%pollsPerUpdate == 0 {
			d.publish(o)
		}
	}
}

// poll reads and returns the state of all replicas. It logs the user's commands that have taken
// effect, and updates the bound on requests admitted over the limit.
func (d *Dashboard) poll(last observation) observation {
	replicas := d.cluster.Replicas()
	d.replicas.Store(&replicas)
	o := observe(replicas)
	for _, text := range d.effects.takeCompleted(o, d.now()) {
		d.logEvent("effect", "%s", text)
	}
	t := d.load.Load().tally.Load()
	t.overshootBound.observe(d.now(), t.allowed.Load(), o.isOneCluster())
	if o.hasTakeoverSince(last) {
		t.overshootBound.recordTakeover(d.now())
	}
	return o
}
