// Package overrides keeps the table of overrides equal on all replicas.
//
//	t := overrides.New(overrides.Config{Members: members, Call: call, ...})
//	go t.Run(ctx)
//	id, err := t.Add(override, replaces)
//
// An override never changes, except that it can be ended early. So two tables merge by their union,
// in any order and any number of times, as in a two-phase set (Shapiro and others, Conflict-free
// Replicated Data Types, 2011). An override that was ended early stays in the table until its
// original end, so that no old table brings it back, or until 1,000 others were ended after it.
package overrides

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/pb"
)

// The bounds of a table.
const (
	MaxPerScope = 1000 // overrides in force, of each scope
	maxEnded    = 1000 // overrides that have ended
	endedTTL    = 7 * 24 * time.Hour
	maxBytes    = 2048 // of one override
)

// Errors of a Table.
var (
	ErrFull    = errors.New("cluster: 1,000 such overrides are in force; end some, and put lasting exceptions into the rules file")
	ErrUnknown = errors.New("cluster: no override has this ID")
)

// Config connects a Table with the replica. All fields are required.
type Config struct {
	Members func() []replica.Incarnation // the other replicas
	Call    func(ctx context.Context, to replica.Incarnation, payload []byte) ([]byte, error)
	// Changed receives the overrides in force after each change, the oldest first; one call at a
	// time.
	Changed func([]*pb.Override)
	Wall    func() time.Time
	Go      func(name string, f func())
	Log     *slog.Logger
}

// Entry is an override in a table.
type Entry struct {
	*pb.Override // never changes
	// HasExpired says that this replica has seen the original end. That stays so if its clock steps
	// back.
	HasExpired bool
}

// IsInForce reports whether the override has not ended.
func (e Entry) IsInForce() bool { return !e.HasExpired && e.Ended == 0 }

// scope says what an override is for. Each scope has its own room, so that the overrides of
// customers can't keep an operator from switching a rule.
type scope int

const (
	oneKey scope = iota
	oneRule
	allRules // each replaces the last, so there is always room
)

func (e Entry) scope() scope {
	switch {
	case len(e.Key) > 0:
		return oneKey
	case len(e.Rule) > 0:
		return oneRule
	}
	return allRules
}

// holds reports whether an entry takes room in the scope.
func (s scope) holds(e Entry) bool { return e.IsInForce() && e.scope() == s }

// Table is the table of one replica. All methods are safe for concurrent use.
type Table struct {
	config Config
	wake   idle.Signal

	mu      sync.Mutex
	entries map[uint64]Entry // by ID
	version uint64           // rises with each change that the members need
	members map[replica.Incarnation]*member
}

// New returns an empty table.
func New(c Config) *Table {
	return &Table{config: c, wake: idle.NewSignal(), entries: map[uint64]Entry{}, members: map[replica.Incarnation]*member{}}
}

// Add gives an override its ID and its time, and ends those in force that it replaces.
func (t *Table) Add(o *pb.Override, replaces func(earlier *pb.Override) bool) (id uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	added := Entry{Override: o}
	if t.count(added.scope().holds) >= MaxPerScope {
		return 0, ErrFull
	}
	o.Id, o.Made = rand.Uint64(), t.config.Wall().UnixNano()
	isRival := func(e Entry) bool { return e.IsInForce() && bytes.Equal(e.Rule, o.Rule) && bytes.Equal(e.Key, o.Key) }
	for _, e := range t.sorted(isRival) {
		o.Made = max(o.Made, e.Made+1) // the later one wins, also if the clock of this replica is behind
		if replaces(e.Override) {
			t.end(e, o.By)
		}
	}
	t.entries[o.Id] = added
	t.changed()
	return o.Id, nil
}

// End ends an override early. If it has ended already, nothing changes.
func (t *Table) End(id uint64, by []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	e, ok := t.entries[id]
	if !ok {
		return ErrUnknown
	}
	if e.IsInForce() {
		t.end(e, by)
		t.changed()
	}
	return nil
}

func (t *Table) end(e Entry, by []byte) {
	e.Override = proto.CloneOf(e.Override)
	e.Ended, e.EndedBy = max(1, t.config.Wall().UnixNano()), by
	t.entries[e.Id] = e
}

// List returns the overrides in force, and those that have ended in the last week, the oldest
// first.
func (t *Table) List() []Entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	since := t.config.Wall().Add(-endedTTL).UnixNano()
	return t.sorted(func(e Entry) bool { return e.Ended == 0 || e.Ended > since })
}

// count counts some entries. t.mu is held.
func (t *Table) count(isCounted func(Entry) bool) (n int) {
	for _, e := range t.entries {
		if isCounted(e) {
			n++
		}
	}
	return n
}

// sorted returns some entries, the oldest first. t.mu is held.
func (t *Table) sorted(isWanted func(Entry) bool) []Entry {
	some := slices.DeleteFunc(slices.Collect(maps.Values(t.entries)), func(e Entry) bool { return !isWanted(e) })
	slices.SortFunc(some, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Made, b.Made), cmp.Compare(a.Id, b.Id)) })
	return some
}

// Encode returns the table for Merge. The result is the same until the table changes.
func (t *Table) Encode() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.encode()
}

func (t *Table) encode() []byte {
	var table pb.Overrides
	for _, e := range t.sorted(func(Entry) bool { return true }) {
		table.Overrides = append(table.Overrides, e.Override)
	}
	return pb.Append(nil, &table)
}

// Merge adds what another table knows, and returns the result. It skips unreadable overrides, and
// the error is then an unreadable.Items.
func (t *Table) Merge(encoded []byte) ([]byte, error) {
	var table pb.Overrides
	skipped := pb.ReadList(encoded, &table)
	t.mu.Lock()
	defer t.mu.Unlock()
	before := maps.Clone(t.entries)
	for _, o := range table.Overrides {
		if size := proto.Size(o); size > maxBytes {
			skipped.Add(fmt.Errorf("an override has %d bytes", size))
			continue
		}
		if known, ok := t.entries[o.Id]; !ok || endsEarlier(o, known.Override) {
			t.entries[o.Id] = Entry{o, known.HasExpired}
		}
	}
	t.prune()
	if isSame := func(a, b Entry) bool { return a.Override == b.Override }; !maps.EqualFunc(before, t.entries, isSame) {
		t.changed()
	}
	return t.encode(), skipped.Err()
}

// endsEarlier compares two versions of an override. If two operators have ended it, all replicas
// name the same.
func endsEarlier(o, known *pb.Override) bool {
	if o.Ended == 0 || known.Ended == 0 {
		return o.Ended != 0
	}
	return cmp.Or(cmp.Compare(o.Ended, known.Ended), slices.Compare(o.EndedBy, known.EndedBy)) < 0
}

// changed must follow each change of the entries that the members lack. t.mu is held.
func (t *Table) changed() {
	t.version++
	t.prune()
	t.publish()
	t.Wake()
}

func (t *Table) publish() {
	var inForce []*pb.Override
	for _, e := range t.sorted(Entry.IsInForce) {
		inForce = append(inForce, e.Override)
	}
	t.config.Changed(inForce)
}

// prune notes which overrides have expired, and keeps the table within its bounds. All replicas drop
// the same ones. t.mu is held.
func (t *Table) prune() {
	now, hasExpired := t.config.Wall().UnixNano(), false
	for id, e := range t.entries {
		if !e.HasExpired && e.Until <= now {
			e.HasExpired, hasExpired = true, true
			t.entries[id] = e
		}
		if hasClockReturned := e.HasExpired && e.Until > now; hasClockReturned && e.Ended == 0 {
			t.end(e, []byte("a step of the clock")) // or it would be in force at a replica that joins now
			t.version++
			t.Wake()
		}
		if e.Until <= now-int64(endedTTL) {
			delete(t.entries, id)
		}
	}
	t.keepLast(maxEnded, func(e Entry) bool { return !e.IsInForce() })
	for _, s := range []scope{oneKey, oneRule, allRules} {
		if dropped := t.keepLast(MaxPerScope, s.holds); dropped > 0 {
			t.config.Log.Warn("the replicas together have more than 1,000 overrides, so those that end first are dropped", "dropped", dropped)
		}
	}
	if hasExpired {
		t.publish()
	}
}

// keepLast drops those of some entries that end first, so that n remain. Expired ones go
// before all others, because no old table can bring them back.
func (t *Table) keepLast(n int, isChosen func(Entry) bool) (dropped int) {
	if t.count(isChosen) <= n {
		return 0
	}
	rank := func(e Entry) int {
		if e.HasExpired {
			return 0
		}
		return 1
	}
	end := func(e Entry) int64 { return cmp.Or(e.Ended, e.Until) }
	some := t.sorted(isChosen)
	slices.SortStableFunc(some, func(a, b Entry) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(end(a), end(b))) })
	dropped = max(0, len(some)-n)
	for _, e := range some[:dropped] {
		delete(t.entries, e.Id)
	}
	return dropped
}
