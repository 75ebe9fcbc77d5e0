// Package snapshots saves buckets to a [Storage], and restores them after a restart of all replicas.
//
//	s := snapshots.New(snapshots.Config{Storage: storage, Key: key, Buckets: ownership, ...})
//	s.Restore(ctx) // before the first request
//	s.Run(ctx)     // saves changes until ctx ends
//	s.Finish()     // saves the last changes
//
// Each replica saves the partitions that it owns, in snapshots of some partitions each. The name of a
// snapshot is new each time, and has the incarnation. So replicas with a common storage need no lock, and
// neither do the old and the new process of a deploy. A replica that starts loads all snapshots. Package
// ownership brings their copies to the owners. Snapshots that nobody needs any more are deleted.
package snapshots

import (
	"context"
	"crypto/cipher"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
)

const (
	// saveInterval is the time from a change to its snapshot. A crash of all replicas loses the charges of
	// this time, and of the time to save: less than 5 s.
	saveInterval = 3 * time.Second
	// callTime bounds each call of a Storage.
	callTime = 10 * time.Second
	// restoredTime is the time in which the owners have surely saved restored buckets in their own snapshots.
	restoredTime = time.Minute
)

// Config connects a Saver with its replica.
type Config struct {
	Storage Storage
	// Key returns 32 bytes, to encrypt the snapshots. After an error the Saver asks again, perhaps before
	// the end of the last call.
	Key      func(context.Context) ([]byte, error)
	IsMember func(replica.Incarnation) bool
	Self     replica.Incarnation
	Buckets  Buckets
	Settings Settings
	Changed  <-chan struct{} // receives when Buckets.Unsaved has a group again
	// Alone: the replica belongs to no cluster. So a second process with the same storage is a split, and
	// the Saver unites the buckets of both.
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
	Unsaved() (groups []int)
	AppendSnapshot(b []byte, group int) []byte
	SaveAgain(group int)
	Restore(name string, copies []byte, age time.Duration) error
	Needs(name string) bool
}

// Settings are the settings of the cluster, as one text. The methods are those of settings.Table. Merge keeps the
// latest change of each setting, so the order of snapshots doesn't matter.
type Settings interface {
	Encode() []byte
	Merge(encoded []byte) ([]byte, error)
}

// settingsGroup is the group of the snapshot with the settings. Lower numbers are groups of buckets.
const settingsGroup = 99

// Saver saves and restores the buckets of one replica, and the settings.
type Saver struct {
	Config
	cipher   cipher.AEAD      // nil until Key succeeds
	number   int              // of the last snapshot
	present  map[int]string   // the names of this replica's latest snapshots, by group
	former   []string         // the names of snapshots with a successor
	listed   []snapshotName   // the snapshots in the storage at the last look
	isListed bool             // no further look is due
	unread   []snapshotName   // listed, and not loaded yet
	restored []snapshotName   // loaded, and not deleted yet
	tidy     <-chan time.Time // receives restoredTime after the last load
	failing  bool
	wake     idle.Signal // see Wake
	settings []byte      // as last saved
	merged   []string    // the names of snapshots whose settings are in Settings

	saved, errors, unusable atomic.Int64 // see Metrics
}

// Metrics has counts since the start.
type Metrics struct {
	SavedBytes int64
	Errors     int64 // calls of Storage that failed
	Unusable   int64 // snapshots that could not be restored
}

// New returns a Saver. No other goroutine may use the Saver, except for Metrics.
func New(c Config) *Saver {
	return &Saver{Config: c, present: map[int]string{}, wake: idle.NewSignal(), settings: c.Settings.Encode()}
}

// Wake must be called after each change of the settings. Wake is safe for concurrent use.
func (s *Saver) Wake() { s.wake.Send() }

// Metrics is safe for concurrent use.
func (s *Saver) Metrics() Metrics {
	return Metrics{SavedBytes: s.saved.Load(), Errors: s.errors.Load(), Unusable: s.unusable.Load()}
}

// snapshotName is the name of a snapshot.
type snapshotName struct {
	self          replica.Incarnation
	group, number int
}

const nameFormat = "shoal-%016x-%02d-%d"

func (n snapshotName) String() string {
	return fmt.Sprintf(nameFormat, uint64(n.self), n.group, n.number)
}

func parseName(text string) (n snapshotName, ok bool) {
	_, err := fmt.Sscanf(text, nameFormat, &n.self, &n.group, &n.number)
	return n, err == nil && n.String() == text
}

// result is the result of a call of the Storage.
type result[T any] struct {
	value T
	err   error
}

// call runs f, which calls the user's Storage, and counts errors. A panic is an error. call returns in time even
// if f ignores ctx, as a hung network drive does.
func call[T any](ctx context.Context, s *Saver, f func(context.Context) (T, error)) (T, error) {
	within, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	done := make(chan result[T], 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				done <- result[T]{err: fmt.Errorf("panic in the storage of snapshots: %v", p)}
			}
		}()
		value, err := f(within)
		done <- result[T]{value, err}
	}()
	var r result[T]
	select {
	case r = <-done:
	case <-within.Done():
		r.err = within.Err()
	}
	if r.err != nil && ctx.Err() != context.Canceled { // the end of Run is no error of the Storage
		s.errors.Add(1)
	}
	return r.value, r.err
}
