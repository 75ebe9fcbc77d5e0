// Package drain lets a node's Close wait for the streams of contrib/httpapi. Their connections are hijacked,
// so http.Server.Shutdown doesn't wait for them. Without this package, a program could exit after Close while
// a stream has calls that were charged but not yet answered.
package drain

import (
	"context"
	"sync"
)

// Group holds the streams of one node. The zero value is empty, and a Group is safe for concurrent use.
//
// A node embeds a Group. A Group therefore has no exported methods: they would become methods of the
// node.
type Group struct {
	mu       sync.Mutex
	isClosed bool
	stops    map[*context.CancelFunc]bool
	members  sync.WaitGroup
}

// Holder is a type that embeds a Group.
type Holder interface{ group() *Group }

func (g *Group) group() *Group { return g }

// Join adds a stream to the group of h. ok is false if the group is already closed. Close calls stop, which
// must not block, and then waits until the stream has called leave.
func Join(h Holder, stop context.CancelFunc) (leave func(), ok bool) {
	g := h.group()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isClosed {
		return nil, false
	}
	if g.stops == nil {
		g.stops = map[*context.CancelFunc]bool{}
	}
	g.stops[&stop] = true
	g.members.Add(1)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.stops, &stop)
		g.members.Done()
	}, true
}

// Close stops the streams in the group of h, and waits until they have left.
func Close(h Holder) {
	g := h.group()
	g.mu.Lock()
	g.isClosed = true
	for stop := range g.stops {
		(*stop)()
	}
	g.mu.Unlock()
	g.members.Wait()
}
