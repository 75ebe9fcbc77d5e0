// Package ownership moves partitions between replicas, and copies their buckets to a standby.
//
//	o := ownership.New(ownership.Config{Self: incarnation, Store: store, ...})
//	o.SetView(view)     // after each change of the members
//	go o.Run(ctx)       // moves, copies and reports until ctx ends
//	o.Owner(partition)  // the replica to ask
//
// A standalone replica calls OwnAll instead of SetView and Run.
//
// Package handoff decides who owns a partition. This package has the rules for the buckets:
//
//   - Only the owner changes buckets. It sends copies to the standby (standby.go, copies.go), and
//     hands the buckets to the next owner (transfer.go).
//   - A replica that decides without the owner notes the charge (degraded.go), and the owner charges
//     each report once (confirm.go).
//   - After a crash, the new owner waits for the latest copy and all reports (claim.go).
//   - Buckets are overwritten only by their descendants (history.go). Other buckets go to the owner,
//     and the larger consumption stays (strays.go). This one rule serves network splits, starved
//     replicas and snapshots.
//   - Nobody drops a copy before an owner has confirmed that it isn't the last one (confirm.go,
//     leave.go, room.go). What is lost all the same is counted and logged (loss.go).
//
// The methods of type partition are pure, so a model checker can run them. Type Ownership adds the
// lock, the clock and the calls (schedule.go, receive.go).
package ownership

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

// Config connects an Ownership with its replica.
type Config struct {
	Self        replica.Incarnation
	Store       *store.Store // with Config.Track
	Answers     *transport.AnswerCache
	Slots       Slots
	MinReplicas int    // see TooFew; may be 0
	Saves       bool   // the replica has snapshots, and calls the methods in snapshots.go
	Reload      func() // with Saves: has Refill called soon; must not wait

	// Call sends a payload to HandleCall of a member, and returns the answer.
	Call func(ctx context.Context, to replica.Incarnation, kind uint8, payload []byte) ([]byte, error)
	// SilentSince returns the time of a member's last sign of life if the member can't be
	// reached or owes an answer, and otherwise 0. Before the first connection the result is 0.
	SilentSince func(replica.Incarnation) clock.Instant
	Now         func() clock.Instant
	Go          func(name string, f func())
	Log         *slog.Logger
}

// Slots has the running requests under concurrency limits, and moves with the partitions. The
// methods are called under a lock, and may call only Owner and Redirect of the Ownership.
type Slots interface {
	Append(b []byte, partition int, now clock.Instant) []byte
	Merge(partition int, b []byte, now clock.Instant) error
}

// Ownership knows the owner of each partition, and has the partitions of the local replica. An
// Ownership is safe for concurrent use.
type Ownership struct {
	Config

	// Requests read these fields, so they need no lock.
	view    atomic.Pointer[replica.View]    // nil before the first SetView
	recent  atomic.Pointer[[]*replica.View] // see recentViews
	owners  [ring.Partitions]atomic.Uint64  // see Owner
	hasCopy [ring.Partitions]atomic.Bool    // see DecideByCopy
	arrival atomic.Value                    // see Arrival
	pulse   atomic.Int64                    // see Suspended
	tooFew  atomic.Bool                     // see TooFew

	admissions admissions

	// Each signal wakes one goroutine of Run, or the saver of snapshots.
	moves, copies, charges, saves idle.Signal

	mu         sync.Mutex // never held during a call
	partitions [ring.Partitions]partition
	members    *replica.View                         // the view for package handoff; never nil
	departed   map[replica.Incarnation]clock.Instant // when each former member departed
	joined     map[replica.Incarnation]clock.Instant // since when this replica knows a member that came after its first view
	calling    map[replica.Incarnation]bool          // members with a running call about moves
	failing    map[replica.Incarnation]clock.Instant // all calls to a member since this time have failed
	outboxes   map[replica.Incarnation]*outbox
	receivers  receivers
	groups     [Groups]savedGroup
	losses     losses
	noted      int // the size of all ledgers
	metrics    Metrics
	// allHadOwners says that the first start is over, so a partition without a copy is a loss. Messages
	// pass it on to replicas that have joined later.
	allHadOwners bool
}

// New returns an Ownership that owns nothing.
func New(c Config) *Ownership {
	o := &Ownership{
		Config:     c,
		admissions: admissions{max: cmp.Or(c.Store.Stats().MaxBytes/bytesPerNote, defaultMaxNotes)},
		moves:      idle.NewSignal(),
		copies:     idle.NewSignal(),
		charges:    idle.NewSignal(),
		saves:      idle.NewSignal(),
		members:    &replica.View{Self: c.Self},
		departed:   map[replica.Incarnation]clock.Instant{},
		joined:     map[replica.Incarnation]clock.Instant{},
		calling:    map[replica.Incarnation]bool{},
		failing:    map[replica.Incarnation]clock.Instant{},
		outboxes:   map[replica.Incarnation]*outbox{},
	}
	o.arrival.Store(make(chan struct{}))
	o.recent.Store(new([]*replica.View))
	o.tooFew.Store(c.MinReplicas > 0)
	for i := range o.partitions {
		o.partitions[i].self = c.Self
	}
	return o
}

// OwnAll makes a standalone replica the owner of all partitions.
func (o *Ownership) OwnAll() {
	self := []replica.Incarnation{o.Self}
	o.SetView(replica.View{
		Members: self, Staying: self, Assigned: slices.Repeat(self, ring.Partitions),
		Standby: func(int) replica.Incarnation { return 0 },
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.partitions {
		o.update(i, o.Now(), func(p *partition, _ buckets) { p.handoff.StartClaim(o.members) })
	}
}

// Run moves partitions, copies changes and sends reports, until ctx ends.
func (o *Ownership) Run(ctx context.Context) {
	o.Go("copying to standbys", func() { o.copyLoop(ctx) })
	o.Go("watching the clock", func() { o.pulseLoop(ctx) })
	o.Go("collecting charges", func() { o.reportLoop(ctx) })
	o.moveLoop(ctx)
}

// update applies a rule to a partition, and tells the store if an ownership begins or ends. Every
// change of a partition's state or buckets goes through update. o.mu is held.
func (o *Ownership) update(i int, now clock.Instant, rule func(p *partition, b buckets)) {
	// A request that the copy admitted during the rule could be overwritten before it is noted, and
	// would then be missing from the copy. So close the copy, and note what it has admitted.
	o.hasCopy[i].Store(false)
	o.noteAdmissions()

	p, b := &o.partitions[i], storeBuckets{o, i, now}
	wasOwned, size := p.isOwned(), p.notes.Size()
	rule(p, b)
	switch {
	case p.isOwned() && !wasOwned:
		o.beginOwnership(i, b)
	case wasOwned && !p.isOwned():
		o.Store.Disown(i)
		p.disown(now)
	}
	p.tidy()

	o.noted += p.notes.Size() - size
	o.hasCopy[i].Store(p.canDecideByCopy())
}

func (o *Ownership) beginOwnership(i int, b buckets) {
	p := &o.partitions[i]
	if !p.unbroken {
		o.checkTakeover(i)
	}
	p.own(b)
	o.Store.Own(i, p.refundFrom)
	o.owners[i].Store(uint64(o.Self))
	close(o.arrival.Swap(make(chan struct{})).(chan struct{}))
	o.received(i)
}

// received has the buckets that an owner got from elsewhere copied and saved.
func (o *Ownership) received(i int) {
	o.copies.Send()
	o.groups[i%Groups].arrived++
	o.markUnsaved(i)
}
