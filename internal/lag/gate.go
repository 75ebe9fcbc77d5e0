package lag

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// maxGroupDuration is how long the requests that a Gate releases together may occupy the
// processors, beyond the time that other work takes. After a slower group, the next is half as
// large. It is above 100 ms, so that ordinary throttling under a CPU limit doesn't shrink the
// groups.
const maxGroupDuration = 150 * time.Millisecond

// A Gate keeps the backlog of a starved process out of Go's run queue, which has no priorities.
//
// Replica A has admitted 300 requests, and their handlers need 10 s of its CPU. If all of them were
// runnable, each answer to a peer and each copy for a standby would wait behind them, several
// times. So they wait at the gate, in the order of their arrival, and become runnable in small
// groups. They finish no later, because the gate waits only while other goroutines keep the
// processors busy.
//
// Other work may be what starves the process. So the groups grow until they take as long as that
// work, and requests with cheap handlers pass all at once.
//
// A Gate is safe for concurrent use.
type Gate struct {
	Monitor *Monitor

	peakWait Peak // the longest recent wait at the gate
	// groupSize is how many callers are released together next; 0 means 1. Only releaseLoop uses
	// it, so it needs no lock.
	groupSize int

	mu sync.Mutex
	// waiting holds a chan *sync.WaitGroup for each waiting caller. A send releases the caller.
	waiting     list.List
	isReleasing bool
}

// IsOpen reports whether callers pass without waiting. In a healthy process it costs two atomic
// loads.
func (g *Gate) IsOpen() bool {
	// Stay closed while callers wait long: the run queue is then short only because the gate holds
	// the backlog.
	hasBacklog := g.peakWait.Get() >= starvationThreshold
	return !hasBacklog && !g.Monitor.IsStarved()
}

// Wait waits for the caller's turn. Call it only if the gate isn't open. It returns ctx.Err().
func (g *Gate) Wait(ctx context.Context) error {
	began, turn := time.Now(), make(chan *sync.WaitGroup, 1)
	elem, isFirst := g.enqueue(turn)
	if isFirst {
		go g.releaseLoop() // exits when no caller waits
	}
	select {
	case group := <-turn:
		group.Done()
	case <-ctx.Done():
		g.leave(elem, turn)
	}
	g.peakWait.Add(time.Since(began))
	return ctx.Err()
}

func (g *Gate) enqueue(turn chan *sync.WaitGroup) (elem *list.Element, isFirst bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isFirst, g.isReleasing = !g.isReleasing, true
	return g.waiting.PushBack(turn), isFirst
}

func (g *Gate) leave(elem *list.Element, turn chan *sync.WaitGroup) {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case group := <-turn: // the caller was released just as its context ended
		group.Done()
	default:
		g.waiting.Remove(elem)
	}
}

// releaseLoop releases callers group by group until none waits, and adapts the group size.
func (g *Gate) releaseLoop() {
	for {
		var group sync.WaitGroup
		began := time.Now()
		n := g.releaseGroup(&group)
		if n == 0 {
			return
		}
		// Wait until every released caller was scheduled. By then most of their handlers have
		// finished, so this measures the group's work.
		group.Wait()
		took := time.Since(began)
		otherWork := g.Monitor.Yield()
		switch {
		case took > maxGroupDuration+otherWork:
			g.groupSize = n / 2
		case n >= g.groupSize:
			g.groupSize = n + 1 + n/2
		}
	}
}

func (g *Gate) releaseGroup(group *sync.WaitGroup) (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n = min(g.waiting.Len(), max(g.groupSize, 1))
	group.Add(n)
	for range n {
		g.waiting.Remove(g.waiting.Front()).(chan *sync.WaitGroup) <- group
	}
	g.isReleasing = n > 0
	return n
}
