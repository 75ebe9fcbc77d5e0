package ownership

import (
	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// unnotedCharge is a charge without the owner that has no note yet.
type unnotedCharge struct {
	store.Request
	charge
	time int64
}

// DecideByCopy decides a request by the local copy, and notes the charge for a report.
// DecideByCopy returns false without a copy from the last known owner, and while the copy
// changes. Call DecideByCopy as the standby of a silent owner. Only charges without the owner can
// be refunded here.
func (o *Ownership) DecideByCopy(r *store.Request, id transport.ID, now int64, v *store.Verdict) bool {
	if !o.Suspended(now) && o.Store.Decide(r, now, v) { // the ownership has arrived meanwhile
		return true
	}
	o.unnotedMu.Lock()
	defer o.unnotedMu.Unlock()
	isRefund := r.Op == store.Settle && r.Tokens < r.Receipt.Tokens
	if !o.hasCopy[r.Digest.Partition()].Load() || isRefund && !r.Receipt.Degraded || r.Op >= store.Block {
		return false
	}
	o.Store.DecideCopy(r, now, v)
	v.Degraded = true
	if v.Allowed && !r.Op.IsReadOnly() {
		o.keep(unnotedCharge{*r, charge{id: id, tokens: v.Charged}, now})
		o.reports[r.Digest.Partition()].Store(true)
	}
	return true
}

// Reporting reports whether the owner of the partition doesn't know all charges of DecideByCopy.
func (o *Ownership) Reporting(partition int) bool { return o.reports[partition].Load() }

// Note notes a charge without the owner and without a copy: by a local share, or before the
// first view. The owner gets a report. The id may be zero.
func (o *Ownership) Note(r *store.Request, id transport.ID, now int64) {
	o.unnotedMu.Lock()
	defer o.unnotedMu.Unlock()
	o.keep(unnotedCharge{*r, charge{id: id, tokens: r.Tokens, isFinal: true}, now})
}

// NoteDenial notes that the caller of a request was denied, although other replicas may have
// charged the request. The owner gives such a charge back, and ignores later reports about the
// request.
func (o *Ownership) NoteDenial(r *store.Request, id transport.ID, now int64) {
	o.Note(&store.Request{Rule: r.Rule, Digest: r.Digest}, id, now)
}

// Cancel lowers the charge of r.Receipt to r.Tokens, if the replica has notes for as many tokens.
// Otherwise Cancel returns false, and the owner must refund.
func (o *Ownership) Cancel(r *store.Request, now int64) (canceled bool) {
	o.lock()
	defer o.mu.Unlock()
	o.update(r.Digest.Partition(), now, func(p *partition, b buckets) { canceled = p.cancel(r, b) })
	return canceled
}

// keep keeps a charge for noteCharges. o.unnotedMu is held, but not o.mu: the caller may hold a
// lock of Answers, and holders of o.mu wait for that lock.
func (o *Ownership) keep(c unnotedCharge) {
	switch {
	case c.tokens == 0 && c.id.First == 0:
	case len(o.unnoted) >= o.maxNotes:
		o.forgiven.Add(max(c.tokens, 0))
	default:
		o.unnoted = append(o.unnoted, c)
		o.charges.Send()
	}
}

// noteCharges makes notes of all unnoted charges. During a transfer the charges wait, because
// the buckets are on the way to the next owner. o.mu is held.
func (o *Ownership) noteCharges() {
	o.unnotedMu.Lock()
	unnoted := o.unnoted
	o.unnoted = nil
	o.unnotedMu.Unlock()
	for i := range unnoted {
		c, partition := &unnoted[i], unnoted[i].Digest.Partition()
		p, b := &o.partitions[partition], &storeBuckets{o, partition, c.time}
		switch size, state := p.notes.size, p.handoff.State(); {
		case state == handoff.Sending:
			o.unnotedMu.Lock()
			o.unnoted = append(o.unnoted, *c)
			o.unnotedMu.Unlock()
		case state == handoff.Owned:
			new(notes).add(&c.Request, c.charge, b.clocks()).receive(b)
		case o.noted >= o.maxNotes:
			o.forgiven.Add(max(c.tokens, 0))
		default:
			p.note(&c.Request, c.charge, b)
			o.noted += p.notes.size - size
		}
	}
}

// note notes a charge without the owner. The buckets here have the charges of DecideByCopy already, and
// all other charges are final.
func (p *partition) note(r *store.Request, c charge, b buckets) {
	if n := p.notes.add(r, c, b.clocks()); c.isFinal {
		b.charge(n, c.tokens)
	}
}

// cancel notes a refund. The result is false if the owner must refund.
func (p *partition) cancel(r *store.Request, b buckets) bool {
	tokens := r.Receipt.Tokens - r.Tokens
	if !p.notes.isWaiting() || p.notes.waiting(r.Digest) < tokens {
		return false
	}
	p.notes.add(r, charge{tokens: -tokens}, b.clocks())
	b.settle(r)
	return true
}
