package partition

import "errors"

// C and D, the replicas of a new release, become the owner and the standby of a partition, and
// crash together a second later. So the former holders A and B don't discard their copies, but
// retire them: a claim that finds nothing else starts from the latest retired copy (script 37).
//
// A retired copy lacks all charges, refunds and resets since the move. So it isn't among the
// replica's buckets: it decides no request, goes into no snapshot, delays no leaver, and lets no
// claim succeed below MinReplicas.

// ErrRetiredCopy is the reason for a loss if a claim has found only a retired copy.
var ErrRetiredCopy = errors.New("only a former holder had a copy")

// retire is discard for buckets that an owner and its standby have.
func (p *partition) retire() {
	if p.isBlank() || p.incomplete {
		p.discard()
		return
	}
	c := p.copyWithNotes()
	p.discard()
	p.Store.Retire(p.number, c.buckets, p.now)
	p.retired = &sibling{bucketCopy: bucketCopy{ancestry: c.ancestry, lastReports: c.lastReports}, time: p.now}
}

// retiredCopy returns this replica's retired copy, or nil.
func (p *partition) retiredCopy() *sibling {
	if p.retired == nil {
		return nil
	}
	buckets, ok := p.Store.Retired(p.number, p.now)
	if !ok {
		return nil
	}
	c := *p.retired
	c.buckets = buckets
	return &c
}

// dropRetired must follow when the replica has newer buckets.
func (p *partition) dropRetired() {
	if p.retired != nil {
		p.Store.DropRetired(p.number)
		p.retired = nil
	}
}

// offerRetired keeps the latest retired copy for the running claim. c may be nil.
func (p *partition) offerRetired(c *sibling) {
	if c == nil {
		return
	}
	if p.bestRetired == nil || c.position.after(p.bestRetired.position) {
		p.bestRetired = c
	}
}
