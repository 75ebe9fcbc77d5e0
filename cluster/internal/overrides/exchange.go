package overrides

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

// A replica sends its table to each member after a change, and to each new member. The answer is
// the table of the receiver. So both are equal afterwards, also after a network split.

const (
	retryDelay         = 250 * time.Millisecond // after a failed call
	clockCheckInterval = time.Minute            // the longest time until a step of the wall clock ends an override
)

// member is what a Table knows about another replica.
type member struct {
	version   uint64 // of this table, which the member has confirmed
	isCalling bool
}

// Wake makes Run look for members without the table. Call Wake after a change of the view.
func (t *Table) Wake() { t.wake.Send() }

// Run ends the overrides in time, and sends the table to all members that lack changes, until ctx
// ends. It sleeps while no override is in force.
func (t *Table) Run(ctx context.Context) {
	for ctx.Err() == nil {
		for _, id := range t.beginCalls(t.config.Members()) {
			t.config.Go("sending overrides", func() { t.exchange(ctx, id) })
		}
		if pause, ok := t.untilNextEnd(); ok {
			idle.WaitAtMost(ctx, t.wake, pause)
		} else {
			idle.Wait(ctx, t.wake)
		}
	}
}

func (t *Table) untilNextEnd() (pause time.Duration, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	pause = clockCheckInterval
	for _, e := range t.entries {
		if e.IsInForce() {
			pause, ok = min(pause, time.Unix(0, e.Until).Sub(t.config.Wall())), true
		}
	}
	return pause, ok
}

// beginCalls returns the members that need a call. Each has its own, so a silent one delays no
// other.
func (t *Table) beginCalls(members []replica.Incarnation) (due []replica.Incarnation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.members, func(id replica.Incarnation, m *member) bool { return !m.isCalling && !slices.Contains(members, id) })
	for _, id := range members {
		if t.members[id] == nil {
			t.members[id] = new(member)
		}
		if m := t.members[id]; !m.isCalling && m.version != t.version {
			m.isCalling, due = true, append(due, id)
		}
	}
	return due
}

func (t *Table) exchange(ctx context.Context, id replica.Incarnation) {
	defer t.Wake()
	t.mu.Lock()
	t.prune()
	version, table := t.version, t.encode()
	t.mu.Unlock()
	answer, err := t.config.Call(ctx, id, table)
	if err == nil {
		_, _ = t.Merge(answer) // what is unreadable counts when the member sends it in a call of its own
	} else {
		idle.Sleep(ctx, retryDelay)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.members[id]
	if m.isCalling = false; err == nil {
		m.version = version
	}
}

// Version returns the number of changes so far.
func (t *Table) Version() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.version
}

// Confirmed returns how many of the members have confirmed a version of the table, or a later one.
func (t *Table) Confirmed(members []replica.Incarnation, version uint64) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range members {
		if m := t.members[id]; version == 0 || m != nil && m.version >= version {
			n++
		}
	}
	return n
}
