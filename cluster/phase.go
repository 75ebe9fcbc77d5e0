package cluster

import (
	"context"
	"sync"
	"sync/atomic"
)

// phase is a part of the life of a node. A node goes through the phases in their order. It may skip
// some, but never goes back. The phases of Close end with their work undone at a shared deadline,
// if no member answers, or if the replica is replaced.
type phase int32

const (
	// searching: the replica looks for its cluster. It takes calls, but has no view, so it claims
	// no partition. The phase ends with the first view. A standalone node begins as ready.
	searching phase = iota
	// joining: the replica claims and receives partitions. None may be missing before the next
	// phase, except those that it declines. ready.go has the conditions, and Node.Ready begins the
	// next phase when it finds them met.
	joining
	// ready: the replica should receive traffic.
	ready
	// leaving: Close was called. The replica still decides, but no caller may wait, and slack
	// admits nothing. Before the next phase, no token of slack is unconfirmed, no partition is
	// left, and the members know that.
	leaving
	// reporting: the replica settles what it has decided meanwhile.
	// Before the next phase, no report is left, and the members have heard that the replica is
	// gone. What the failure policy admits after the last report is never charged.
	reporting
	// failed: a ready node has had a panic in the background. It has stopped as in the next phase,
	// but stays Ready until Close; see panic.go.
	failed
	// stopping: the failure policy decides every request, and changes fail with bucket.ErrClosed.
	// Only the connections may still start goroutines, and they and all loops end. No goroutine is
	// left before the next phase.
	stopping
	// closed: the node has ended, by Close or by a panic.
	closed
)

// hasStopped reports whether the node has given up its buckets and its cluster.
func (p phase) hasStopped() bool { return p >= failed }

// lifecycle has the phase of a node, and counts its goroutines. It is safe for concurrent use.
type lifecycle struct {
	current atomic.Int32 // a phase; changes under mu
	// before has a context for each phase, which ends when the node reaches or skips that phase.
	before [closed + 1]context.Context
	end    [closed + 1]context.CancelCauseFunc

	mu         sync.Mutex
	goroutines int
}

// newLifecycle returns a lifecycle in the first phase. All its contexts have the values of ctx.
func newLifecycle(ctx context.Context) *lifecycle {
	l := new(lifecycle)
	for p := range l.before {
		l.before[p], l.end[p] = context.WithCancelCause(ctx)
	}
	l.end[searching](nil)
	return l
}

func (l *lifecycle) phase() phase { return phase(l.current.Load()) }

// advance begins a phase. The result is false if the node is already there, or further.
func (l *lifecycle) advance(next phase) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.enter(next, nil)
}

// fail stops the node at once. cause becomes the cause of the contexts that end.
func (l *lifecycle) fail(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch l.phase() {
	case ready, failed:
		l.enter(failed, cause)
	default:
		l.enter(stopping, cause)
	}
}

// enter is advance with a cause for the contexts. l.mu is held.
func (l *lifecycle) enter(next phase, cause error) bool {
	if l.phase() >= next {
		return false
	}
	l.current.Store(int32(next))
	for _, end := range l.end[:next+1] {
		end(cause)
	}
	l.closeIfEmpty()
	return true
}

// admit is add, unless the node has stopped.
func (l *lifecycle) admit() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.phase().hasStopped() {
		return false
	}
	l.goroutines++
	return true
}

// add counts a goroutine, until done is called.
func (l *lifecycle) add() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.goroutines++
}

func (l *lifecycle) done() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.goroutines--
	l.closeIfEmpty()
}

// closeIfEmpty ends the phase stopping after the last goroutine. l.mu is held.
func (l *lifecycle) closeIfEmpty() {
	if l.phase() == stopping && l.goroutines == 0 {
		l.enter(closed, nil)
	}
}
