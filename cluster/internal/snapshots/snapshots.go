// Package snapshots saves buckets to a [Storage], and restores them after a restart of all
// replicas.
//
//	s := snapshots.New(snapshots.Config{Storage: storage, Keys: keys, Buckets: ownership, ...})
//	err := s.Restore(ctx) // before the first request
//	go s.Maintain(ctx)        // loads and deletes snapshots until ctx ends
//	s.Run(ctx)            // saves changes until ctx ends
//	err = s.Finish()      // saves the last changes
//
// Each replica saves the partitions that it owns, usually in one blob for each interval; see
// changes.go. The name of a blob is new each time, and has the incarnation. So replicas with a
// common storage need no lock, and neither do the old and the new process of a deploy. A replica
// that starts loads all snapshots. Package ownership brings their copies to the owners. Snapshots
// that nobody needs any more are deleted.
//
// A storage may be slow, fail for a single name, or contain anything. So saving (save.go) never
// waits for loading or deleting (restore.go, delete.go), one series never holds up the others, and
// only a snapshot with the right seal is read or deleted (seal.go).
package snapshots

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/usercode"
	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	// saveInterval is the time from a change to its snapshot. A crash of all replicas loses the
	// charges of this time, and of the time to save: less than 5 s.
	saveInterval = 3 * time.Second
	// orphanCheckInterval is the time between two looks for restored snapshots that the owners have saved
	// again.
	orphanCheckInterval = time.Minute
)

// Config connects a Saver with its replica.
type Config struct {
	Storage Storage
	// Keys returns keys of 32 bytes. The first seals the snapshots, and all open them. The Saver
	// asks again before each save, also from several goroutines at a time.
	Keys func(context.Context) ([][]byte, error)

	IsMember  func(replica.Incarnation) bool
	Self      replica.Incarnation
	Buckets   Buckets
	Overrides Overrides
	Changed   <-chan struct{} // receives when Buckets.HasUnsaved becomes true
	// Alone: the replica belongs to no cluster. So a second process with the same storage is a
	// split, and the Saver unites the buckets of both.
	Alone bool
	Clock *clock.Clock
	Log   *slog.Logger
}

// Storage is cluster.Storage.
type Storage interface {
	Save(ctx context.Context, name string, data []byte) error
	Load(ctx context.Context, name string) ([]byte, error)
	List(ctx context.Context) ([]string, error)
	Delete(ctx context.Context, name string) error
}

// Buckets has the buckets of a replica. The methods are those of ownership.Ownership.
type Buckets interface {
	HasUnsaved() bool
	CopyAll(partBytes int) iter.Seq[[]byte]
	CopyChanges(maxBytes int) []byte
	Saved()
	SaveAgain()
	Refill(load func() (hasEnded bool))
	Restore(name string, whole, changes []byte, age time.Duration) error
	Needs(name string) bool
	AskOwners()
	OwnersHaveSaved() bool
}

// Overrides are the overrides of the cluster, as one text. The methods are those of
// overrides.Table. Merge keeps the early end of each override, so the order of snapshots doesn't
// matter.
type Overrides interface {
	Encode() []byte
	Merge(encoded []byte) ([]byte, error)
}

// Saver saves and restores the buckets of one replica, and the overrides.
type Saver struct {
	Config
	keys atomic.Pointer[keyring] // nil until Keys succeeds

	saves, loads, deletes usercode.Calls

	saving    saving   // belongs to Run and Finish
	loading   loading  // belongs to Restore and Maintain
	leftovers []string // snapshots whose deletion has failed; belongs to Maintain

	wake, chores idle.Signal // wake Run and Maintain
	urgent       idle.Signal // makes Run save at once
	mustList     atomic.Bool // the storage may have new snapshots
	mustReload   atomic.Bool // see Reload
	isRestored   atomic.Bool // see IsRestored
	mustAsk      atomic.Bool // see Leave
	knowsMembers atomic.Bool // the first save is due, so the replica has had saveInterval to find its cluster
	late         nameList    // snapshots whose save was given up, and may have succeeded
	obsolete     nameList    // snapshots to delete
	merged       nameList    // snapshots whose overrides are in Overrides, and not yet in a snapshot of this replica

	unchecked atomic.Pointer[[]string] // the needed blobs, from a save until its check
	checkAt   time.Time                // the earliest time of the next check; belongs to Maintain
	missing   nameList                 // what the checks haven't found

	unsavedSince            atomic.Pointer[time.Time] // nil unless the last save has failed
	saved, errors, unusable atomic.Int64
	warnOfLeftovers         sync.Once
}

// Metrics has the fields of cluster.SnapshotMetrics, which explains them.
type Metrics struct {
	SavedBytes, Errors, Unusable int64
	Unsaved                      time.Duration
}

// New returns a Saver. Wake, Reload, IsRestored and Metrics are safe for concurrent use, and Maintain
// runs beside Run and Finish.
func New(c Config) *Saver {
	s := &Saver{
		Config:  c,
		saving:  saving{overrides: c.Overrides.Encode()},
		loading: loading{restored: map[snapshotName][]string{}, unusable: map[snapshotName]error{}},
		saves:   usercode.Calls{Max: maxSaves}, loads: usercode.Calls{Max: maxLoads}, deletes: usercode.Calls{Max: maxDeletes},
		wake:   idle.NewSignal(),
		chores: idle.NewSignal(),
		urgent: idle.NewSignal(),
	}
	s.mustList.Store(true)
	return s
}

// Wake must be called after each change of the overrides.
func (s *Saver) Wake() { s.wake.Send() }

// Metrics returns the present numbers.
func (s *Saver) Metrics() Metrics {
	m := Metrics{SavedBytes: s.saved.Load(), Errors: s.errors.Load(), Unusable: s.unusable.Load()}
	if since := s.unsavedSince.Load(); since != nil {
		m.Unsaved = time.Since(*since)
	}
	return m
}

// keyring returns the keys. It asks for them if no call has succeeded yet.
func (s *Saver) keyring(ctx context.Context) (keyring, error) {
	if keys := s.keys.Load(); keys != nil {
		return *keys, nil
	}
	secrets, err := call(ctx, s, &s.loads, "keys", s.Keys)
	if err != nil {
		return nil, err
	}
	keys := newKeyring(secrets...)
	s.keys.Store(&keys)
	return keys, nil
}

// maxNames bounds a nameList while the storage hangs. The next replica that starts finds what
// wasn't deleted.
const maxNames = 1 << 14

// nameList passes names of snapshots from one goroutine to another.
type nameList struct {
	mu    sync.Mutex
	names []string
}

func (l *nameList) add(names ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.names = append(l.names, names[:min(len(names), maxNames-len(l.names))]...)
}

// take empties the list, and returns the names.
func (l *nameList) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	names := l.names
	l.names = nil
	return names
}
