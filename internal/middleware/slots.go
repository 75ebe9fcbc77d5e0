package middleware

import (
	"context"

	"github.com/shoal-dev/shoal/bucket"
)

// acquire asks for a slot of a concurrency limit, which q keeps until Release.
func (q *Request[R]) acquire(p *Part[R]) (bucket.Decision, error) {
	release, d, err := q.service.limiter.Acquire(q.Context, p.Rule, p.Key)
	if release != nil {
		q.hold(release)
	}
	return d, err
}

// hold adds a slot to the request, unless the request has ended.
func (q *Request[R]) hold(release func()) (ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.released {
		return false
	}
	q.releases = append(q.releases, release)
	return true
}

// HasSlots reports whether the request holds a slot of a concurrency limit.
func (q *Request[R]) HasSlots() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.releases) > 0
}

// Release ends the request, and frees its slots. A second call has no effect.
func (q *Request[R]) Release() {
	q.mu.Lock()
	q.released = true
	q.mu.Unlock()
	q.freeSlots()
}

func (q *Request[R]) freeSlots() {
	q.mu.Lock()
	releases := q.releases
	q.releases = nil
	q.mu.Unlock()
	if len(releases) > 0 && q.stalled.Load() {
		go inParallel(releases) // the response doesn't wait twice; a release ends within the node's RequestTimeout
		return
	}
	inParallel(releases)
}

// ReleaseWithHandler is Release for Allow, which doesn't see the end of its handler. A middleware around
// the handler does. Without one, the end of the context is the only sign, and the client can bring it
// about early by hanging up.
func (q *Request[R]) ReleaseWithHandler() {
	if !q.HasSlots() {
		return
	}
	if q.outer != nil && q.outer.hold(q.Release) {
		return
	}
	for _, p := range q.Parts {
		if isConcurrent(p.Rule) {
			q.service.Report(q, "Allow can't see the end of the handler, so a client that hangs up frees its slot early; put the limit around the handler", p.Rule.Name())
		}
	}
	context.AfterFunc(q.Context, q.Release)
}
