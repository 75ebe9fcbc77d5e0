// Package snapshots saves buckets to a [Storage], and restores them after a restart of all
// replicas.
//
//	s := snapshots.New(snapshots.Config{Storage: storage, Keys: keys, Buckets: ownership, ...})
//	err := s.Restore(ctx) // before the first request
//	go s.Maintain(ctx)    // loads and deletes snapshots until ctx ends
//	s.Run(ctx)            // saves changes until ctx ends
//	err = s.Finish()      // saves the last changes
//
// Each replica saves the partitions that it owns, usually in one blob per interval; see changes.go. A blob
// is one named file or row of the storage. Every blob gets a new name, which includes the writer's
// incarnation, the random ID of one run of its process. So replicas that share a storage need no lock, and
// neither do the old and the new process of a deploy. A starting replica loads all snapshots, and package
// ownership delivers their buckets to the owners. Snapshots that nobody needs any more are deleted.
//
// A series is a whole snapshot together with the snapshots of later changes. An orphan is a series
// whose writer is no longer a member.
//
// A storage may be slow, fail for a single name, or contain anything. So saving (save.go) never
// waits for loading or deleting (restore.go, delete.go), one series never holds up the others, and
// only a snapshot that this cluster's key has sealed is restored or deleted (seal.go).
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
	// saveInterval is the delay between a change and its snapshot. A crash of all replicas loses
	// the charges made during this delay and during the save itself: less than 5 s in all.
	saveInterval = 3 * time.Second
	// orphanCheckInterval is how often Maintain checks whether the owners have saved the buckets of
	// restored snapshots, so that those snapshots can be deleted.
	orphanCheckInterval = time.Minute
)

// Config connects a Saver with its replica.
type Config struct {
	Storage Storage
	// Keys returns 32-byte encryption keys. The first seals new snapshots, and any of them can open
	// one. Keys is called again before each save of buckets, and may be called concurrently.
	Keys func(context.Context) ([][]byte, error)

	IsMember  func(replica.Incarnation) bool
	Self      replica.Incarnation
	Buckets   Buckets
	Overrides Overrides
	Changed   <-chan struct{} // receives when Buckets.HasUnsaved becomes true
	// Standalone is true if the replica belongs to no cluster. A second process with the same
	// storage is then treated like the other side of a split: the Saver merges the buckets of both.
	Standalone bool
	Clock      *clock.Clock
	Log        *slog.Logger
}

// Storage stores named blobs. It mirrors cluster.Storage, which documents the methods.
type Storage interface {
	Save(ctx context.Context, name string, data []byte) error
	Load(ctx context.Context, name string) ([]byte, error)
	List(ctx context.Context) ([]string, error)
	Delete(ctx context.Context, name string) error
}

// Buckets gives access to a replica's buckets. ownership.Ownership implements and documents it.
type Buckets interface {
	HasUnsaved() bool
	CopyAll(partBytes int) iter.Seq[[]byte]
	CopyChanges(maxBytes int) []byte
	Saved()
	SaveAgain()
	Refill(load func() (hasEnded bool))
	Restore(name string, whole, changes []byte, age time.Duration) error
	NeedsSnapshot(name string) bool
	AskOwners()
	OwnersHaveSaved() bool
}

// Overrides gives access to the cluster's overrides in encoded form; overrides.Table implements it.
// Merge never revives an ended override, so snapshots can be merged in any order.
type Overrides interface {
	Encode() []byte
	Merge(encoded []byte) ([]byte, error)
}

// Saver saves and restores the buckets of one replica, and the overrides.
type Saver struct {
	Config
	keys atomic.Pointer[keyring] // nil until Keys succeeds

	saves, loads, deletes usercode.Calls

	saving    saveState // used only by Run and Finish
	loading   loadState // used only by Restore and Maintain
	undeleted []string  // snapshots that couldn't be deleted; used only by Maintain

	wakeRun, wakeMaintain idle.Signal
	saveNow               idle.Signal // makes Run save at once
	mustList              atomic.Bool // the storage may have new snapshots
	mustReload            atomic.Bool // Reload was called, and Maintain hasn't handled it yet
	isRestored            atomic.Bool // all listed snapshots were loaded and usable
	mustAskOwners         atomic.Bool // Leave was called, and Maintain hasn't handled it yet
	knowsMembers          atomic.Bool // set at the first save, when the replica has had time to join
	abandonedSaves        nameList    // snapshots whose save was abandoned, but may have succeeded
	obsolete              nameList    // snapshots to delete
	mergedOverrides       nameList    // snapshots of overrides that we merged but haven't saved yet

	uncheckedBlobs   atomic.Pointer[[]string] // saved blobs that checkSaved has yet to verify
	nextMissingCheck time.Time                // when checkSaved may next list the storage; used only by Maintain
	missing          nameList                 // saved blobs that have vanished from the storage

	unsavedSince                 atomic.Pointer[time.Time] // when saves began to fail, or nil
	savedBytes, errors, unusable atomic.Int64
	undeletedWarning             sync.Once
}

// Metrics mirrors cluster.SnapshotMetrics, which documents the fields.
type Metrics struct {
	SavedBytes, Errors, Unusable int64
	Unsaved                      time.Duration
}

// New returns a Saver. Wake, Reload, IsRestored and Metrics are safe for concurrent use, and
// Maintain may run concurrently with Run and Finish.
func New(c Config) *Saver {
	s := &Saver{
		Config:  c,
		saving:  saveState{overrides: c.Overrides.Encode()},
		loading: loadState{restored: map[snapshotName][]string{}, unusable: map[snapshotName]error{}},
		saves:   usercode.Calls{Max: maxSaves}, loads: usercode.Calls{Max: maxLoads}, deletes: usercode.Calls{Max: maxDeletes},
		wakeRun:      idle.NewSignal(),
		wakeMaintain: idle.NewSignal(),
		saveNow:      idle.NewSignal(),
	}
	s.mustList.Store(true)
	return s
}

// Wake schedules a save. Call it after each change of the overrides.
func (s *Saver) Wake() { s.wakeRun.Send() }

// Metrics returns the current metrics.
func (s *Saver) Metrics() Metrics {
	m := Metrics{SavedBytes: s.savedBytes.Load(), Errors: s.errors.Load(), Unusable: s.unusable.Load()}
	if since := s.unsavedSince.Load(); since != nil {
		m.Unsaved = time.Since(*since)
	}
	return m
}

// keyring returns the cached encryption keys, or fetches them with Config.Keys.
func (s *Saver) keyring(ctx context.Context) (keyring, error) {
	if keys := s.keys.Load(); keys != nil {
		return *keys, nil
	}
	secrets, err := callStorage(ctx, s, &s.loads, "keys", s.Keys)
	if err != nil {
		return nil, err
	}
	keys := newKeyring(secrets...)
	s.keys.Store(&keys)
	return keys, nil
}

// maxNames bounds a nameList while the storage hangs. Further names are dropped; the next replica
// to start finds the undeleted snapshots.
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
