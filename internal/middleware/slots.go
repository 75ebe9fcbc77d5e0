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

// ReportEarlyRelease logs, once for each concurrency limit, that the handler runs after Release.
func (q *Request[R]) ReportEarlyRelease(remedy string) {
	for _, p := range q.Parts {
		if _, ok := p.Rule.Concurrent(); ok {
			q.service.Report(q, "a concurrency limit has no effect, because the handler runs after the middleware: "+remedy, p.Rule.Name())
		}
	}
}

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
