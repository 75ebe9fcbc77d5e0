// Package ownership moves partitions between replicas, copies their buckets to a standby, and
// reports charges made without the owner.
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
//	Only the owner changes buckets. A copy overwrites the buckets of the standby.
//	After a decision without the owner, the replica notes the charge and reports the note.
//	The owner charges each report once, even if the buckets then have a debt.
//	A new owner waits for the latest copy and all notes before the first decision.
package ownership

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

// Config connects an Ownership with its replica. All fields are required.
type Config struct {
	Self    replica.Incarnation
	Store   *store.Store // with Config.Track
	Answers *transport.Answers
	Slots   Slots

	// Call sends a payload to HandleCall of a member, and returns the answer.
	Call func(ctx context.Context, to replica.Incarnation, kind uint8, payload []byte) ([]byte, error)
	// SilentSince returns the time of a member's last sign of life if the member can't be
	// reached or owes an answer, and otherwise 0. Before the first connection the result is 0.
	SilentSince func(replica.Incarnation) int64
	Now         func() int64 // monotonic clock in nanoseconds
	Go          func(name string, f func())
	Log         *slog.Logger
}

// Slots has the running requests under concurrency limits, and moves with the partitions. The
// methods are called under a lock, and may call only Owner and Redirect of the Ownership.
type Slots interface {
	Append(b []byte, partition int, now int64) []byte
	Merge(partition int, b []byte, now int64) error
}

// CallKind is the kind of all calls of this package.
const CallKind = uint8(pb.CallKind_CALL_PARTITIONS)

// Ownership knows the owner of each partition, and has the partitions of the local replica. An
// Ownership is safe for concurrent use.
type Ownership struct {
	Config

	view    atomic.Pointer[replica.View]
	recent  atomic.Pointer[[]*replica.View] // see RecentViews
	owners  [ring.Partitions]atomic.Uint64  // see Owner
	hasCopy [ring.Partitions]atomic.Bool    // see DecideByCopy
	pulse   atomic.Int64                    // see Suspended
	arrival atomic.Value                    // chan struct{}

	unnotedMu sync.Mutex
	unnoted   []unnotedCharge
	forgiven  atomic.Int64 // see Forgiven

	moves, copies, charges, saves idle.Signal // wake the goroutines of Run, and the caller of Unsaved

	mu          sync.Mutex // locked by lock; never held during a call
	partitions  [ring.Partitions]partition
	members     *replica.View
	departed    map[replica.Incarnation]int64 // the time when a member departed
	calling     map[replica.Incarnation]bool  // members with a call of startCalls
	failing     map[replica.Incarnation]bool  // members that didn't answer the last call
	receivers   []replica.Incarnation         // the result of findReceivers at the time checked
	checked     int64
	outboxes    map[replica.Incarnation]*outbox
	updated     storeBuckets // of the running update; saves an allocation
	hasStandbys bool         // each owned partition has the right standby; see checkStandbys
	noted       int          // the sum of notes.size
	unsaved     [Groups]bool
	warned      bool // see warnOfLoss
	maxNotes    int
	metrics     Metrics
}

const (
	// A note or charge takes about 128 bytes, so all of them take about an eighth of the memory
	// for buckets.
	bytesPerNote    = 1024
	defaultMaxNotes = 1 << 18
)

// New returns an Ownership that owns nothing.
func New(c Config) *Ownership {
	o := &Ownership{
		maxNotes: cmp.Or(c.Store.Stats().MaxBytes/bytesPerNote, defaultMaxNotes),
		Config:   c,
		moves:    idle.NewSignal(), copies: idle.NewSignal(), charges: idle.NewSignal(), saves: idle.NewSignal(),
		members: &replica.View{Self: c.Self}, departed: map[replica.Incarnation]int64{},
		calling: map[replica.Incarnation]bool{}, failing: map[replica.Incarnation]bool{}, checked: -int64(leaveInterval), outboxes: map[replica.Incarnation]*outbox{},
	}
	o.arrival.Store(make(chan struct{}))
	o.recent.Store(new([]*replica.View))
	for i := range o.partitions {
		o.partitions[i].self = c.Self
	}
	return o
}

// OwnAll makes the replica the owner of all partitions. Only a standalone replica may call
// OwnAll.
func (o *Ownership) OwnAll() {
	self := slices.Repeat([]replica.Incarnation{o.Self}, ring.Partitions)
	o.SetView(replica.View{Members: self[:1], Assigned: self, Standby: func(int) replica.Incarnation { return 0 }})
	o.lock()
	defer o.mu.Unlock()
	for i := range o.partitions {
		o.update(i, o.Now(), func(p *partition, _ buckets) { p.handoff.StartClaim(o.members) })
	}
}

// departedTime is the time for which messages of a departed replica may still arrive.
const departedTime = 10 * time.Minute

// SetView sets the members and the assigned owners. From the first view on, the replica claims
// partitions without an owner. So a joining replica must not call SetView before the end of its
// search for a cluster.
func (o *Ownership) SetView(v replica.View) {
	o.lock()
	defer o.mu.Unlock()
	now := o.Now()
	o.noteDepartures(v.Members, now)
	v.Self, v.Departed = o.Self, o.hasDeparted
	o.members = &v
	o.view.Store(&v)
	o.AddRecentView(&v)
	isMember := slices.Contains(v.Members, o.Self) // false if a later incarnation has the same name
	for i := range o.partitions {
		o.update(i, now, func(p *partition, _ buckets) {
			p.handoff.ViewChanged(o.members)
			if !isMember {
				p.handoff.Suspend()
			}
			p.pace.claim = 0
		})
		o.Redirect(i, replica.Incarnation(o.owners[i].Load()))
	}
	o.moves.Send()
	o.copies.Send()
}

func (o *Ownership) noteDepartures(members []replica.Incarnation, now int64) {
	if last := o.view.Load(); last != nil {
		for _, m := range last.Members {
			o.departed[m] = now
		}
	}
	for _, m := range members {
		delete(o.departed, m)
	}
	for m, since := range o.departed {
		if now-since <= int64(departedTime) {
			continue
		}
		delete(o.departed, m)
		delete(o.failing, m)
		for i := range o.partitions {
			delete(o.partitions[i].lastReports, m)
		}
	}
}

// hasDeparted reports whether a replica was a member before the present view. o.mu is held.
func (o *Ownership) hasDeparted(id replica.Incarnation) bool {
	_, departed := o.departed[id]
	return departed
}

// Owner returns the replica to ask about a partition: the last known owner, or the assigned
// owner. The result may be the local replica although Store doesn't own the partition: then a
// transfer or a claim is under way, and Arrival tells its end. Before the first view Owner
// returns 0.
func (o *Ownership) Owner(partition int) replica.Incarnation {
	return replica.Incarnation(o.owners[partition].Load())
}

// Standby returns the replica to ask instead of a silent owner, or 0. The result may be the
// local replica.
func (o *Ownership) Standby(partition int) replica.Incarnation {
	v := o.view.Load()
	if v == nil {
		return 0
	}
	if assigned := v.Assigned[partition]; assigned != o.Owner(partition) {
		return assigned
	}
	return v.Standby(partition)
}

// Standbys returns the replicas that may have the copy of a partition: first Standby, which may be
// 0, and then former standbys.
func (o *Ownership) Standbys(partition int) []replica.Incarnation {
	if o.hasCopy[partition].Load() {
		return []replica.Incarnation{o.Self}
	}
	owner, standbys := o.Owner(partition), []replica.Incarnation{o.Standby(partition)}
	for _, v := range o.RecentViews() {
		former := v.Standby(partition)
		if former != owner && !slices.Contains(standbys, former) {
			standbys = append(standbys, former)
		}
	}
	return standbys
}

// recentViews is enough for a crash, a join and a leave at the same time. A leave makes two views.
const recentViews = 5

// RecentViews returns the latest views, the present view first. The caller must not change the result. Only an
// owner sends the copy to a new standby. So if the view changes after a crash of the owner, the copy stays with
// the standby of an earlier view.
func (o *Ownership) RecentViews() []*replica.View { return *o.recent.Load() }

// AddRecentView adds a view to RecentViews, as SetView does. Only Standby must be set. Calls of AddRecentView and
// SetView must not overlap.
func (o *Ownership) AddRecentView(v *replica.View) {
	recent := o.RecentViews()
	o.recent.Store(new(append([]*replica.View{v}, recent[:min(len(recent), recentViews-1)]...)))
}

// Redirect notes the owner named by an answer "not the owner", or 0. If an answer names the local
// replica, the answer is older than the last transfer.
func (o *Ownership) Redirect(partition int, owner replica.Incarnation) {
	v := o.view.Load()
	switch {
	case v == nil:
		return
	case o.Store.Owns(partition):
		owner = o.Self
	case owner == o.Self || !slices.Contains(v.Members, owner):
		owner = v.Assigned[partition]
	}
	o.owners[partition].Store(uint64(owner))
}

// Arrival returns a channel for the next begin of an ownership, which closes the channel. Get
// the channel before the last look at Store.
func (o *Ownership) Arrival() <-chan struct{} { return o.arrival.Load().(chan struct{}) }

// lock locks o.mu, with all charges noted. Unlock o.mu itself.
func (o *Ownership) lock() {
	o.mu.Lock()
	o.noteCharges()
}

// update runs a rule on a partition. At the begin and at the end of an ownership, update tells
// the store. o.mu is held.
func (o *Ownership) update(i int, now int64, rule func(p *partition, b buckets)) {
	if o.hasCopy[i].Swap(false) { // no request is decided by the copy during the rule
		o.noteCharges()
	}
	o.updated = storeBuckets{o, i, now}
	p, b := &o.partitions[i], &o.updated
	before, size := p.handoff.State(), p.notes.size
	rule(p, b)
	after := p.handoff.State()
	if before == handoff.Owned && after != before {
		o.Store.Disown(i)
		p.disown()
	}
	if after == handoff.Owned && after != before {
		p.own(b)
		p.pace = pace{}
		o.Store.Own(i, p.refundFrom)
		o.owners[i].Store(uint64(o.Self))
		close(o.arrival.Swap(make(chan struct{})).(chan struct{}))
		o.copies.Send()
		o.markUnsaved(i)
	}
	o.hasStandbys = o.hasStandbys && after != handoff.Owned
	if after != handoff.Owned && after != handoff.Sending {
		p.refundFrom = 0
	}
	if !p.handoff.Claiming() {
		p.consents = nil
	}
	o.hasCopy[i].Store(p.usable && after == handoff.None)
	o.noted += p.notes.size - size
}

// Run moves partitions, copies changes and sends reports, until ctx ends.
func (o *Ownership) Run(ctx context.Context) {
	o.Go("copying to standbys", func() { o.copyLoop(ctx) })
	o.Go("watching the clock", func() { o.pulseLoop(ctx) })
	o.Go("collecting charges", func() { o.reportLoop(ctx) })
	o.moveLoop(ctx)
}
