package transport

import (
	"sync"

	"github.com/shoal-dev/shoal/internal/store"
)

// ID identifies a request, however often and by whatever way the request is sent. A request that
// was never sent has the zero ID.
type ID struct {
	Asker   uint64 // the incarnation whose caller waits
	First   uint64 // the incarnation that was asked first
	Counter uint64 // distinguishes the requests from Asker to First
}

// Answer is the answer to a request.
type Answer struct {
	Verdict  store.Verdict
	NotOwner bool   // nothing was decided, and Verdict is zero
	Owner    uint64 // with NotOwner: the incarnation that may be the owner, or 0
}

// Exchange is a request together with its answer. Take an Exchange from Exchanges, fill
// in Request, and give the Exchange to Peer.Ask. Afterwards the same Exchange may ask another peer,
// with the same ID. After ErrPending the Exchange belongs to the peer until First or Last has read the
// answer. An Exchange isn't safe for concurrent use.
type Exchange struct {
	Request store.Request
	ID      ID // Ask replaces a zero ID, and keeps any other
	// Standby tells the receiver to pass the request on to the owner if the receiver can reach the
	// owner, and otherwise to decide by its copy.
	Standby bool
	Final   bool // for Handler.Decide only: the owner was asked, so Decide must answer
	Answer
	Answered int64 // when the Answer came, on the clock PeerConfig.Now

	waits bool               // a peer has the Exchange, and will send the answer to done
	done  chan encodedAnswer // has room for statusPending and the answer, so a peer never blocks
}

// Exchanges is a pool. The zero value is ready for use, and safe for concurrent use.
type Exchanges struct{ pool sync.Pool }

// Get returns an Exchange whose exported fields are zero.
func (p *Exchanges) Get() *Exchange {
	if c, ok := p.pool.Get().(*Exchange); ok {
		return c
	}
	return &Exchange{done: make(chan encodedAnswer, 2)}
}

// Put takes back an Exchange that is no longer used. An Exchange that still waits for an answer
// stays with the peer, and then with the garbage collector.
func (p *Exchanges) Put(c *Exchange) {
	if c.waits {
		return
	}
	*c = Exchange{done: c.done}
	p.pool.Put(c)
}

// wait waits for the answer, or for the time at which the caller wants to hear from the peer.
func (c *Exchange) wait() error {
	e := <-c.done
	if e[0] == statusPending {
		if len(c.done) == 0 {
			c.Answer = Answer{}
			return ErrPending
		}
		e = <-c.done // this goroutine was late
	}
	return c.receive(&e)
}

func (c *Exchange) receive(e *encodedAnswer) error {
	c.waits = false
	return e.decode(c)
}

// receiveDecision receives an answer, and reports whether the answer is a decision.
func (c *Exchange) receiveDecision(e encodedAnswer) bool { return c.receive(&e) == nil && !c.NotOwner }

// First returns the first of two exchanges with a decision. The result is nil as soon as the standby has
// answered without a decision, or its time is over. Then the owner may still wait, for Last or for another
// First. Both exchanges have the same request, and were sent by Peer.Send or have ErrPending. If both
// decisions are there, the owner's decision counts. First ignores an Exchange that no peer has, and owner may
// be nil.
func First(owner, standby *Exchange) *Exchange {
	if owner == nil {
		owner = new(Exchange)
	}
	for standby.waits {
		select {
		case e := <-owner.done:
			if owner.receiveDecision(e) {
				return owner
			}
		case e := <-standby.done:
			if !standby.receiveDecision(e) {
				continue
			}
			if len(owner.done) > 0 && owner.receiveDecision(<-owner.done) {
				return owner
			}
			return standby
		}
	}
	return nil
}

// Last waits for an Exchange with ErrPending. The result is the Exchange, or nil without a decision. owner may be nil.
func Last(owner *Exchange) *Exchange {
	if owner != nil && owner.waits && owner.receiveDecision(<-owner.done) {
		return owner
	}
	return nil
}
