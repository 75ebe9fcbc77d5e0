package transport

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// Batch sends requests to any peers, and lets one goroutine wait for all their answers. That costs
// less than a goroutine for each request. Take a Batch from Batches, Add the requests, and then call
// Send and Await. A Batch isn't safe for concurrent use.
type Batch struct {
	exchanges []*Exchange
	senders   []*Peer       // the peers whose frames Send must send
	wake      chan struct{} // signaled when an exchange ends; after a stale signal, Await just checks again
	timer     *time.Timer   // runs only in Await
}

// Batches is a pool of Batch values. The zero value is ready for use, and safe for concurrent use.
type Batches struct{ pool sync.Pool }

// Get returns an empty Batch.
func (p *Batches) Get() *Batch {
	if b, ok := p.pool.Get().(*Batch); ok {
		return b
	}
	b := &Batch{wake: make(chan struct{}, 1), timer: time.NewTimer(time.Hour)}
	b.timer.Stop()
	return b
}

// Put returns b to the pool. Exchanges that are still unanswered remain valid, and the function [Await] can
// wait for them.
func (p *Batches) Put(b *Batch) {
	clear(b.exchanges)
	clear(b.senders)
	b.exchanges, b.senders = b.exchanges[:0], b.senders[:0]
	p.pool.Put(b)
}

// Add queues the request of ex for a peer. Call Send soon: Add may have made this Batch the peer's only
// sender, and then the requests of other callers stay queued until Send. The errors are those of Peer.Ask.
func (b *Batch) Add(to *Peer, ex *Exchange, expire clock.Instant) error {
	ex.wake = b.wake
	mustSend, err := to.enqueue(ex, expire)
	if err != nil {
		return err
	}
	b.exchanges = append(b.exchanges, ex)
	if mustSend {
		b.senders = append(b.senders, to)
	}
	return nil
}

// Send sends the requests, and returns at once.
func (b *Batch) Send() { yieldAndSend(b.senders...) }

// Await waits until all exchanges are decided. It returns early as soon as one has ended without a
// verdict, ctx has ended, or the timeout has passed.
func (b *Batch) Await(ctx context.Context, timeout time.Duration) {
	b.timer.Reset(timeout)
	defer b.timer.Stop()
	for b.needsMoreAnswers() {
		select {
		case <-b.wake:
		case <-b.timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// needsMoreAnswers reads the answers that have arrived. It reports whether Await must keep waiting: some
// answers are still missing, and no exchange has ended without a verdict.
func (b *Batch) needsMoreAnswers() (isMissing bool) {
	for _, ex := range b.exchanges {
		ex.poll()
		switch {
		case ex.IsWaiting():
			isMissing = true
		case !ex.IsDecided():
			return false
		}
	}
	return isMissing
}
