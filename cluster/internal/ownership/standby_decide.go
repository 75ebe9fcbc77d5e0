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
	time   int64
	inCopy bool // the local copy has the charge already
}

// DecideByCopy decides a request by the local copy, and notes the charge for a report.
// DecideByCopy returns false without a copy from the last known owner, and while the copy
// changes. Call DecideByCopy as the standby of a silent owner.
// Refunds, blocks and resets need the owner.
func (o *Ownership) DecideByCopy(r *store.Request, id transport.ID, now int64, v *store.Verdict) bool {
	isRefund := r.Op == store.Settle && r.Tokens < r.Receipt.Tokens
	if isRefund || r.Op == store.Block || r.Op == store.Reset {
		return false
	}
	o.unnotedMu.Lock()
	defer o.unnotedMu.Unlock()
	if !o.hasCopy[r.Digest.Partition()].Load() {
		return false
	}
	o.Store.DecideCopy(r, now, v)
	v.Degraded = true
	if !r.Op.IsReadOnly() {
		o.keep(unnotedCharge{*r, charge{id, v.Charged}, now, true})
	}
	return true
}

// Note notes a charge without the owner and without a copy: by a local share, or before the
// first view. The owner gets a report. The id may be zero.
func (o *Ownership) Note(r *store.Request, id transport.ID, tokens, now int64) {
	o.unnotedMu.Lock()
	defer o.unnotedMu.Unlock()
	o.keep(unnotedCharge{*r, charge{id, tokens}, now, false})
}

// keep keeps a charge for noteCharges. o.unnotedMu is held, but not o.mu: the caller may hold a
// lock of Answers, and holders of o.mu wait for that lock.
func (o *Ownership) keep(c unnotedCharge) {
	switch {
	case c.tokens == 0:
	case len(o.unnoted) >= o.maxNotes:
		o.forgiven.Add(c.tokens)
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
			o.forgiven.Add(c.tokens)
		default:
			n := p.notes.add(&c.Request, c.charge, b.clocks())
			if !c.inCopy {
				b.charge(n, c.tokens)
			}
			o.noted += p.notes.size - size
		}
	}
}
