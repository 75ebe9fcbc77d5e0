package transport

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// ID identifies a request, however often and by whatever route the request is sent. A request that
// was never sent has the zero ID.
type ID struct {
	Requester uint64 // the incarnation whose caller waits
	First     uint64 // the incarnation that was asked first
	Counter   uint64 // distinguishes the requests from Requester to First
}

// Answer is the answer to a request.
type Answer struct {
	Verdict  store.Verdict
	NotOwner bool   // nothing was decided, and Verdict is zero
	Owner    uint64 // if NotOwner is set, the incarnation that may be the owner, or 0
}

// Exchange is a request together with its answer. Take an Exchange from Exchanges, fill
// in Request, and give the Exchange to Peer.Ask. Afterwards the same Exchange may ask another peer,
// with the same ID. After Peer.Send the Exchange belongs to the peer until Await has read the
// answer. An Exchange isn't safe for concurrent use.
type Exchange struct {
	Request store.Request
	ID      ID // Ask replaces a zero ID, and keeps any other
	// Hedged marks a hedged request. The receiver relays it to the owner if it can reach the
	// owner, and otherwise decides from its copy.
	Hedged bool
	// NoRelay tells Handler.Decide to answer a hedged request itself, because relaying it to the
	// owner has failed. Only the Server sets it.
	NoRelay bool
	Answer
	AnsweredAt clock.Instant // when the Answer arrived, according to PeerConfig.Now

	pending bool               // a Peer owns the Exchange, and will send the answer to done
	done    chan encodedAnswer // buffered, so a peer never blocks
	wake    chan<- struct{}    // if not nil, gets a signal after done; see Batch
	err     error              // why the exchange failed, or nil
}

// Exchanges is a pool of Exchange values. The zero value is ready for use, and safe for concurrent
// use.
type Exchanges struct{ pool sync.Pool }

// Get returns an Exchange whose exported fields are zero.
func (p *Exchanges) Get() *Exchange {
	if ex, ok := p.pool.Get().(*Exchange); ok {
		return ex
	}
	return &Exchange{done: make(chan encodedAnswer, 1)}
}

// Put returns ex to the pool. An Exchange that still awaits its answer is left to the garbage
// collector, because the Peer may yet write to it.
func (p *Exchanges) Put(ex *Exchange) {
	if ex.pending {
		return
	}
	*ex = Exchange{done: ex.done}
	p.pool.Put(ex)
}

// IsWaiting reports whether the exchange was sent, and Await hasn't read its answer yet. ex may be
// nil.
func (ex *Exchange) IsWaiting() bool { return ex != nil && ex.pending }

// IsDecided reports whether the exchange has ended with a Verdict. ex may be nil.
func (ex *Exchange) IsDecided() bool {
	return ex != nil && !ex.pending && ex.err == nil && !ex.NotOwner
}

// end gives the exchange back to its caller, with the answer. It never blocks.
func (ex *Exchange) end(e encodedAnswer) {
	wake := ex.wake // the caller may reuse ex as soon as it has the answer
	ex.done <- e
	select {
	case wake <- struct{}{}:
	default:
	}
}

func (ex *Exchange) receive(e encodedAnswer) {
	ex.pending, ex.err = false, e.decode(ex)
}

// answers returns the channel with the answer, or nil if no answer will come.
func (ex *Exchange) answers() <-chan encodedAnswer {
	if !ex.IsWaiting() {
		return nil
	}
	return ex.done
}

// poll reads the answer without blocking, and reports whether there was one.
func (ex *Exchange) poll() bool {
	select {
	case e := <-ex.answers():
		ex.receive(e)
		return true
	default:
		return false
	}
}

// Await waits until one of two exchanges ends: by an answer, an error or its expiry. It reads all
// answers that have arrived by then. It returns false if ctx ends or timeout fires first. An
// exchange that is nil or isn't waiting is ignored.
func Await(ctx context.Context, timeout <-chan time.Time, a, b *Exchange) bool {
	hasEnded := true
	select {
	case e := <-a.answers():
		a.receive(e)
	case e := <-b.answers():
		b.receive(e)
	case <-ctx.Done():
		hasEnded = false
	case <-timeout:
		hasEnded = false
	}
	// Poll both exchanges: if several cases were ready, select chose one at random.
	endedA, endedB := a.poll(), b.poll()
	return hasEnded || endedA || endedB
}
