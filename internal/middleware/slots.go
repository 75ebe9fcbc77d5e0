package middleware

import (
	"github.com/shoal-dev/shoal/bucket"
)

// acquire asks for a slot of a concurrency limit, which q keeps until Release.
func (q *Request[R]) acquire(p *Part[R]) (bucket.Decision, error) {
	release, d, err := q.service.limiter.Acquire(q.Context, p.Rule, p.Key)
	if release != nil {
		q.releases = append(q.releases, release)
	}
	return d, err
}

// HasSlots reports whether the request holds a slot of a concurrency limit.
func (q *Request[R]) HasSlots() bool { return len(q.releases) > 0 }

// Release frees the slots of the request. A second call has no effect.
func (q *Request[R]) Release() {
	releases := q.releases
	q.releases = nil
	if len(releases) > 0 && q.stalled.Load() {
		go inParallel(releases) // the response doesn't wait twice; a release ends within the node's RequestTimeout
		return
	}
	inParallel(releases)
}
