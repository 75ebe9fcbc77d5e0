package partition

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// Refunds for a silent owner are held back, so that they don't overtake their charges.
//
// The owner A freezes, the standby B admits requests for C, and C refunds them. When A wakes up, C's
// report of the refunds may arrive before B's report of the charges. A can match a few early refunds with
// their charges by the requests' IDs, but it remembers only so many IDs. The other refunds would find
// nothing used, and have no effect. Then B's report would charge the requests in full.

// refundHoldPeriod is how long refunds are held after an owner's silence ends, so that all replicas
// can report their charges first.
const refundHoldPeriod = time.Second

// heldRefunds are the refunds for one owner that are delayed until it has received their charges.
type heldRefunds struct {
	refunds []PendingCharge
	until   clock.Instant
}

// mustHoldRefund reports whether c is the refund of an admitted request, and either the key's owner has
// been silent for shortSilence, or earlier refunds for that owner are still held.
func (t *Table) mustHoldRefund(c PendingCharge) bool {
	if c.Refund == nil || !c.Refund.HasReceipt || c.Tokens == 0 {
		return false
	}
	owner := t.Owner(c.Digest.Partition())
	return t.heldRefunds[owner] != nil || t.healthOf(owner).silence >= shortSilence
}

func (t *Table) holdRefund(c PendingCharge) {
	owner := t.Owner(c.Digest.Partition())
	if t.heldRefunds[owner] == nil {
		t.heldRefunds[owner] = &heldRefunds{until: c.Time.Add(refundHoldPeriod)}
	}
	t.heldRefunds[owner].refunds = append(t.heldRefunds[owner].refunds, c)
	t.ledgerSize++
}

// releaseRefunds moves the refunds whose hold has ended into the ledgers, from which they are reported.
func (t *Table) releaseRefunds() {
	for owner, held := range t.heldRefunds {
		if t.healthOf(owner).isSilent() {
			held.until = t.now.Add(refundHoldPeriod)
		}
		if t.now < held.until {
			continue
		}
		delete(t.heldRefunds, owner)
		t.ledgerSize -= len(held.refunds)
		for _, c := range held.refunds {
			c.Time = t.now
			t.recordCharge(c)
		}
	}
}

// makeRoomFor reports whether the ledgers have room for c. If c is a charge, it drops held refunds
// as needed to make room.
func (t *Table) makeRoomFor(c PendingCharge) bool {
	isFull := func() bool { return t.ledgerSize+len(t.postponedCharges) >= t.MaxLedgerSize }
	if c.Refund != nil {
		return !isFull()
	}
	for _, held := range t.heldRefunds {
		for isFull() && len(held.refunds) > 0 {
			t.counts.Dropped.Add(held.refunds[0])
			held.refunds = held.refunds[1:]
			t.ledgerSize--
		}
	}
	return !isFull()
}
