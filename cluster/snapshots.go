package cluster

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/port"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/snapshots"
)

// Storage keeps the snapshots of Config.Snapshots as named blobs: files in a [Dir], or objects of an
// object storage. Any number of replicas may share a Storage. The names have up to 64 letters, digits and
// dashes. All methods must return when ctx ends. Load is called by several goroutines at a time.
//
// An error has no effect on requests. Shoal tries again later, and reports the error in Config.Log and
// Metrics.
type Storage interface {
	// Save stores a blob: whole, or not at all.
	Save(ctx context.Context, name string, data []byte) error
	// Load returns a blob. The error of a missing blob is fs.ErrNotExist, or wraps fs.ErrNotExist.
	Load(ctx context.Context, name string) ([]byte, error)
	// List returns the names of all blobs. Names of foreign blobs do no harm.
	List(ctx context.Context) ([]string, error)
	// Delete removes a blob. Missing blobs are no error.
	Delete(ctx context.Context, name string) error
}

// restoreTime bounds the time for snapshots in Start.
const restoreTime = 30 * time.Second

// findSnapshotKey returns the function for snapshots.Config.Key. A standalone replica without a DigestKey
// takes the key from the storage, and uses its own random key until the storage answers. If the storage then
// has another key, the saved buckets count, and the charges so far are lost.
func (n *Node) findSnapshotKey() func(context.Context) ([]byte, error) {
	c := n.config
	if c.Bind != "" || c.DigestKey != nil {
		return func(context.Context) ([]byte, error) { return c.snapshotKey(), nil }
	}
	c.DigestKey = []byte(rand.Text())
	n.setDigestKey(c)
	return func(ctx context.Context) ([]byte, error) {
		secret, err := snapshots.Secret(ctx, c.Snapshots, c.DigestKey)
		if err != nil {
			return nil, err
		}
		found := c // a call that hangs may still use c
		found.DigestKey = secret
		n.setDigestKey(found)
		return found.snapshotKey(), nil
	}
}

// snapshotKey returns the key that encrypts the snapshots. The key derives from the same secret as the
// digests, and so outlives a change of Secret.
func (c Config) snapshotKey() []byte {
	secret := c.DigestKey
	if secret == nil {
		secret = c.Secret
	}
	return port.DeriveKey(secret, c.Cluster, "snapshots")
}

// restore restores the snapshots. The replica must not own a partition yet, and belongs to no cluster, so
// nobody waits for the replica.
func (n *Node) restore(ctx context.Context, self replica.Incarnation) {
	c := snapshots.Config{
		Storage: n.config.Snapshots, Key: n.findSnapshotKey(), Self: self, Buckets: n.ownership, Settings: n.settings,
		Changed: n.ownership.Changed(), Clock: n.clock, Log: n.config.Log,
		IsMember: func(i replica.Incarnation) bool { return n.members != nil && n.members.Roster().ByID(i) != nil },
	}
	if n.config.Bind == "" {
		c.Alone, c.Changed = true, n.store.Changed()
	}
	n.snapshots = snapshots.New(c)
	n.snapshots.Restore(ctx)
}

// saveSnapshots saves all changes until Close, and then once more. After a panic the buckets may be wrong.
func (n *Node) saveSnapshots() {
	n.snapshots.Run(n.ctx)
	if !n.failed.Load() {
		n.snapshots.Finish()
	}
}

// SnapshotMetrics describes the snapshots of Config.Snapshots.
type SnapshotMetrics struct {
	// SavedBytes counts the bytes of all saved snapshots. Errors counts calls of the Storage that
	// failed, and Unusable counts snapshots that Start could not restore.
	SavedBytes, Errors, Unusable int64
}
