package lag

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// maxGroupDuration is how long the requests that a Gate releases together may occupy the processors, beyond
// the time that other work takes. If a group takes longer, the next group is half as large. A container's CPU
// limit stops the process for up to 100 ms at a time, and the value is above that, so that such ordinary
// throttling doesn't shrink the groups.
const maxGroupDuration = 150 * time.Millisecond

// A Gate keeps the backlog of a process that is short of CPU out of Go's run queue, which has no priorities.
//
// Suppose that a replica has admitted 300 requests, whose handlers need 10 s of its CPU. If all handlers were
// runnable, the goroutines that answer other replicas would wait behind them for seconds, and those replicas'
// calls would time out. So the requests wait at the gate, in the order of their arrival, and become runnable
// in small groups. They finish no later than without the gate, because the gate holds them back only while
// other goroutines keep the processors busy.
//
// The process may also be short of CPU because of work that doesn't pass the gate. Each group then waits
// behind that other work, so small groups would slow the requests down for nothing. The groups therefore grow
// until one takes maxGroupDuration longer than the other work, and requests with cheap handlers pass all at
// once.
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
	// Stay closed if callers have recently waited long at the gate. The scheduling delay may then be low only
	// because the gate holds the backlog, and opening the gate would starve the process again.
	hasBacklog := g.peakWait.Get() >= starvationThreshold
	return !hasBacklog && !g.Monitor.IsStarved()
}

// Wait blocks until the gate releases the caller, or ctx ends. Call it only if the gate isn't open. It
// returns ctx.Err().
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
		// Wait until every released caller has got a processor. Each caller goes on to run its handler, and
		// the last caller gets a processor only when earlier handlers finish, block or are preempted. So the
		// time until then estimates the group's work.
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
