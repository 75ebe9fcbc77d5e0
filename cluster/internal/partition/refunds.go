package partition

import (
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// Owner A freezes. Standby B admits requests for C, and C refunds them. When A wakes up, C's report
// may arrive before B's, with more IDs than A can remember, and the refunds would be lost in full
// buckets. So C holds its refunds back until A, or the next owner, has had time for all charges.

// refundHoldPeriod is how long refunds are held after an owner's silence ends, so that all replicas
// can report their charges first.
const refundHoldPeriod = time.Second

// heldRefunds are the refunds that wait for one owner.
type heldRefunds struct {
	refunds []PendingCharge
	until   clock.Instant
}

// mustHold reports whether c is a refund for an owner that is silent, or recently was.
func (t *Table) mustHold(c PendingCharge) bool {
	if c.Refund == nil || !c.Refund.HasReceipt {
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

// releaseRefunds moves the refunds that have waited long enough into the ledgers.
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
	isFull := func() bool { return t.ledgerSize+len(t.postponed) >= t.MaxLedgerSize }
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
