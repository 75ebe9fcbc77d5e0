// Package overrides keeps the table of overrides equal on all replicas.
//
//	t := overrides.New(overrides.Config{Members: members, Call: call, ...})
//	go t.Run(ctx)
//	id, err := t.Add(override, replaces)
//
// An override never changes, except that it can be ended early. So two tables merge by their union,
// and the result is the same in any order and any number of times, as in a two-phase set (Shapiro and
// others, Conflict-free Replicated Data Types, 2011). An override that was ended early stays in the
// table as a tombstone, so that merging an outdated table doesn't bring it back. The tombstone is
// kept until a week after the override would have expired, unless 1,000 other overrides are ended
// after it.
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
	MaxPerScope       = 1000 // overrides in force per scope
	maxEndedOverrides = 1000 // overrides that have ended
	endedTTL          = 7 * 24 * time.Hour
	maxOverrideBytes  = 2048 // encoded size of one override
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
	// Changed is called after each change with the overrides in force, oldest first. Calls are
	// never concurrent.
	Changed func([]*pb.Override)
	Wall    func() time.Time
	Go      func(name string, f func())
	Log     *slog.Logger
}

// Entry is an override in a table.
type Entry struct {
	*pb.Override // immutable
	// HasExpired is set once this replica's clock reaches Until. It stays set if the clock steps
	// back.
	HasExpired bool
}

// IsInForce reports whether the override has not ended.
func (e Entry) IsInForce() bool { return !e.HasExpired && e.Ended == 0 }

// scope is what an override applies to. Each scope has its own capacity, so that overrides for
// individual customers can't keep an operator from overriding a whole rule.
type scope int

const (
	oneKey scope = iota
	oneRule
	// allRules is the scope of the kill switch. It never fills up, because each such override
	// replaces the previous one.
	allRules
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

// holds reports whether e counts toward the capacity of the scope.
func (s scope) holds(e Entry) bool { return e.IsInForce() && e.scope() == s }

// Table holds one replica's copy of the overrides. All methods are safe for concurrent use.
type Table struct {
	config Config
	wake   idle.Signal

	mu      sync.Mutex
	entries map[uint64]Entry // keyed by override ID
	version uint64           // incremented by each change that must be sent to the members
	members map[replica.Incarnation]*member
}

// New returns an empty table.
func New(c Config) *Table {
	return &Table{config: c, wake: idle.NewSignal(), entries: map[uint64]Entry{}, members: map[replica.Incarnation]*member{}}
}

// Add assigns o a creation time, and an ID unless it has one, and stores it. It ends the overrides in
// force for the same rule and key for which replaces returns true. If the table already has the ID,
// nothing changes.
func (t *Table) Add(o *pb.Override, replaces func(earlier *pb.Override) bool) (id uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	if _, isRepeat := t.entries[o.Id]; isRepeat {
		return o.Id, nil
	}
	added := Entry{Override: o}
	if t.count(added.scope().holds) >= MaxPerScope {
		return 0, ErrFull
	}
	o.Id, o.Made = cmp.Or(o.Id, rand.Uint64()), t.config.Wall().UnixNano()
	hasSameRuleAndKey := func(e Entry) bool { return e.IsInForce() && bytes.Equal(e.Rule, o.Rule) && bytes.Equal(e.Key, o.Key) }
	for _, e := range t.sorted(hasSameRuleAndKey) {
		o.Made = max(o.Made, e.Made+1) // the later override wins, so be later even if our clock is behind
		if replaces(e.Override) {
			t.end(e, o.By)
		}
	}
	t.entries[o.Id] = added
	t.commitChange()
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
		t.commitChange()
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

// count returns the number of entries that satisfy isCounted. t.mu is held.
func (t *Table) count(isCounted func(Entry) bool) (n int) {
	for _, e := range t.entries {
		if isCounted(e) {
			n++
		}
	}
	return n
}

// sorted returns the entries that satisfy isWanted, oldest first. t.mu is held.
func (t *Table) sorted(isWanted func(Entry) bool) []Entry {
	some := slices.DeleteFunc(slices.Collect(maps.Values(t.entries)), func(e Entry) bool { return !isWanted(e) })
	slices.SortFunc(some, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Made, b.Made), cmp.Compare(a.Id, b.Id)) })
	return some
}

// Encode serializes the table for Merge. It returns the same bytes until the table changes.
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

// Merge merges an encoded table into t, and returns the encoding of the result. It skips unreadable
// overrides, and reports them in an unreadable.Items error.
func (t *Table) Merge(encoded []byte) ([]byte, error) {
	var table pb.Overrides
	skipped := pb.ReadList(encoded, &table)
	t.mu.Lock()
	defer t.mu.Unlock()
	before := maps.Clone(t.entries)
	for _, o := range table.Overrides {
		if size := proto.Size(o); size > maxOverrideBytes {
			skipped.Add(fmt.Errorf("an override has %d bytes", size))
			continue
		}
		if known, ok := t.entries[o.Id]; !ok || supersedes(o, known.Override) {
			t.entries[o.Id] = Entry{o, known.HasExpired}
		}
	}
	t.prune()
	isSame := func(a, b Entry) bool { return a.Override == b.Override }
	if !maps.EqualFunc(before, t.entries, isSame) {
		t.commitChange()
	}
	return t.encode(), skipped.Err()
}

// supersedes reports whether o replaces known, another version of the same override. A version that
// was ended wins over one that wasn't, and an earlier end over a later one. Next, the earlier
// creation wins, because a repeated call may have added the same ID on two replicas. The operators'
// names break ties, so that all replicas show the same names.
func supersedes(o, known *pb.Override) bool {
	if (o.Ended == 0) != (known.Ended == 0) {
		return o.Ended != 0
	}
	return cmp.Or(
		cmp.Compare(o.Ended, known.Ended), slices.Compare(o.EndedBy, known.EndedBy),
		cmp.Compare(o.Made, known.Made), slices.Compare(o.By, known.By),
	) < 0
}

// commitChange applies the table locally and schedules sending it to the members. Call it after
// each change that the members need. t.mu is held.
func (t *Table) commitChange() {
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

// prune marks expired overrides, and drops entries to keep the table within its bounds. All
// replicas drop the same entries. t.mu is held.
func (t *Table) prune() {
	now, hasExpired := t.config.Wall().UnixNano(), false
	for id, e := range t.entries {
		if !e.HasExpired && e.Until <= now {
			e.HasExpired, hasExpired = true, true
			t.entries[id] = e
		}
		if hasClockSteppedBack := e.HasExpired && e.Until > now; hasClockSteppedBack && e.Ended == 0 {
			// The override expired here, and then the clock stepped back. End it explicitly, or a
			// replica that joins now would enforce it.
			t.end(e, []byte("a step of the clock"))
			t.version++
			t.Wake()
		}
		if e.Until <= now-int64(endedTTL) {
			delete(t.entries, id)
		}
	}
	t.trimTo(maxEndedOverrides, func(e Entry) bool { return !e.IsInForce() })
	for _, s := range []scope{oneKey, oneRule, allRules} {
		if dropped := t.trimTo(MaxPerScope, s.holds); dropped > 0 {
			t.config.Log.Warn("the replicas together have more than 1,000 overrides, so those that end first are dropped", "dropped", dropped)
		}
	}
	if hasExpired {
		t.publish()
	}
}

// trimTo keeps at most n of the entries that satisfy isChosen, dropping those that end first. Expired
// entries are dropped before all others. If an outdated table brings one of them back, it is still
// expired. But an override that was ended early would be in force again.
func (t *Table) trimTo(n int, isChosen func(Entry) bool) (dropped int) {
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
