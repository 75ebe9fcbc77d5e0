package middleware

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/spent"
)

// Under OnlyStatus a request is charged an estimate in advance, so that parallel guesses
// can't exceed a limit on failed logins. But the estimates of good logins would deny other good
// logins. A denied request therefore queues while the tokens are held only by running requests.
//
// Those may run on any replica. To tell them from spent tokens, each such key has a second bucket,
// its ledger, which is charged only the final costs:
//
//	the key's bucket   the ledger   the request
//	allows             -            passes
//	denies             allows       queues, until the bucket allows or the ledger denies
//	denies             denies       is denied at once
//
// The ledger never admits a request. If it is wrong, a request waits in vain, or doesn't wait.
// Node.Reset resets the ledger with its key.

const (
	// queueTimeout is the longest time for which a request queues.
	queueTimeout = 5 * time.Second
	// maxQueued is the number of requests in all queues of a service. Further ones are denied at
	// once. A queue grows only while it is shorter than the free room, so one key takes at most
	// half.
	maxQueued = 4096
	// pollInterval is the time between two looks at the bucket. On each replica, only the first
	// request in the queue of a key looks.
	pollInterval = 10 * time.Millisecond
	// longRun is the time without a refund after which the tokens of a key seem to be spent,
	// although the ledger has them. A request that has run for so long corrects the ledger again.
	longRun = queueTimeout / 2
)

// hasSpentBucket reports whether p is charged in advance under OnlyStatus. Under CostAfter most requests
// cost something, and a ledger would double their messages and their memory.
func (p *Part[R]) hasSpentBucket() bool { return p.Limit.Statuses != nil && !p.Limit.PeekFirst }

// decideOrQueue decides the parts, and tries again while running requests may bring tokens back.
func (req *Request[R]) decideOrQueue() error {
	if err := req.decide(); err != nil {
		return err
	}
	p := req.heldByRunning()
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(req.Context, queueTimeout)
	defer cancel()
	req.rollback()
	leave, ok := req.service.queues.enter(ctx, queueKey{p.Rule.Name(), p.Key})
	if !ok {
		return nil
	}
	defer leave()
	lastChance := time.Now() // since then the key has had no tokens, as far as this request knows
	for ; p != nil; p = req.heldByRunning() {
		// The question is about 0 tokens, because for the denied cost the node would repeat the
		// denial from its cache.
		d, err := req.service.limiter.Peek(req.Context, p.Rule, p.Key, 0)
		if err == nil && d.Reason == bucket.ByBlock { // the block began after the denial, and no refund ends it
			p.Decision = d
			return nil
		}
		hasTokens := err == nil && d.Allowed && d.Remaining >= p.tokens
		if hasTokens {
			lastChance = time.Now()
			if err := req.decideAgain(); err != nil || !req.isDenied() {
				return err
			}
			req.rollback()
		}
		if sleep(ctx, pollInterval) != nil {
			if time.Since(lastChance) > longRun {
				req.drainSpentBucket(p)
			}
			break
		}
	}
	return nil
}

// heldByRunning returns a denied part if all denials of req are due to running requests, or else nil.
func (req *Request[R]) heldByRunning() (first *Part[R]) {
	for _, p := range req.Parts {
		if !p.IsDenied() {
			continue
		}
		if !p.hasSpentBucket() || !isLackOfTokens(&p.Decision) {
			return nil
		}
		d, err := req.service.limiter.Peek(req.Context, p.Rule, spent.Key(p.Key), p.tokens)
		if err != nil || !d.Allowed || d.Degraded {
			return nil
		}
		if first == nil {
			first = p
		}
	}
	return first
}

// isLackOfTokens reports whether a refund could turn a denial into an admission.
func isLackOfTokens(d *bucket.Decision) bool {
	return d.Reason == bucket.ByLimit && !d.Degraded && d.RetryAfter != bucket.Never
}

func (req *Request[R]) decideAgain() error {
	for _, p := range req.Parts {
		p.Decision, p.Decided, p.settled, p.pending = bucket.Decision{}, false, nil, nil
	}
	return req.decide()
}

// drainSpentBucket uses up the ledger of p after a long wait in vain, so that later requests don't wait.
// The tokens were spent without the ledger: by another route, or on a replica that has crashed.
func (req *Request[R]) drainSpentBucket(p *Part[R]) {
	if d, err := req.service.limiter.Peek(req.Context, p.Rule, spent.Key(p.Key), 0); err == nil && d.Remaining > 0 {
		req.chargeSpentBucket(p, d.Remaining)
	}
}

// restoreSpentBucket undoes drainSpentBucket, if the tokens were not spent but held by slow requests. It
// follows the settlement of p, and gives the ledger as many tokens as the key's bucket has.
func (req *Request[R]) restoreSpentBucket(p *Part[R]) {
	if p.settled == nil || req.stalled.Load() { // the response doesn't wait twice for a silent replica
		return
	}
	ctx := context.WithoutCancel(req.Context)
	d, err := req.service.limiter.Peek(ctx, p.Rule, spent.Key(p.Key), 0)
	req.recordSilence(d, err)
	missing := p.settled.Remaining - d.Remaining
	if missing > 0 && !req.stalled.Load() {
		req.recordSilence(req.service.limiter.Adjust(ctx, p.Rule, spent.Key(p.Key), -missing))
	}
}

// chargeSpentBucket adds a final cost to the ledger of p. An error is harmless; see drainSpentBucket.
func (req *Request[R]) chargeSpentBucket(p *Part[R], cost int64) {
	ctx := context.WithoutCancel(req.Context)
	var d bucket.Decision
	var err error
	if canOwe(req.InForce(p)) {
		d, err = req.service.limiter.Adjust(ctx, p.Rule, spent.Key(p.Key), cost)
	} else {
		d, err = req.service.limiter.Take(ctx, p.Rule, spent.Key(p.Key), cost)
	}
	req.recordSilence(d, err)
}

// queues has a first-in, first-out queue for each key with waiting requests. The zero value is
// ready for use.
type queues struct {
	mu    sync.Mutex
	byKey map[queueKey]*queue
	total int // of the lengths
}

type queueKey struct{ rule, key string }

type queue struct {
	head   chan struct{} // full while a request is the first in the queue
	length int
}

// enter waits until the caller is the first in the queue of a key, which it stays until it calls
// leave. ok is false if ctx ends earlier, or if the queues are full.
func (qs *queues) enter(ctx context.Context, key queueKey) (leave func(), ok bool) {
	key.key = strings.Clone(key.key) // fasthttp reuses the memory of a request's strings
	q := qs.grow(key, 1)
	if q == nil {
		return nil, false
	}
	select {
	case q.head <- struct{}{}:
		return func() {
			<-q.head
			qs.grow(key, -1)
		}, true
	case <-ctx.Done():
		qs.grow(key, -1)
		return nil, false
	}
}

// grow changes the length of a queue, or returns nil if there is no room. Empty queues take no
// memory.
func (qs *queues) grow(key queueKey, by int) *queue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byKey[key]
	if q == nil {
		q = &queue{head: make(chan struct{}, 1)}
	}
	if by > 0 && q.length >= maxQueued-qs.total {
		return nil
	}
	if qs.byKey == nil {
		qs.byKey = map[queueKey]*queue{}
	}
	qs.byKey[key] = q
	qs.total += by
	q.length += by
	if q.length == 0 {
		delete(qs.byKey, key)
	}
	return q
}
