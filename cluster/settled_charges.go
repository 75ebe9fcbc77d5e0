package cluster

import (
	"sync"

	"github.com/shoal-dev/shoal/internal/opaque"
)

// settledCharges remembers the charges that this node has settled recently. It recognizes the second
// uses that the key's owner can't: under slack, while the owner is silent, and after the key has moved.
// It is safe for concurrent use.
//
// A charge has the slot that its random serial selects, and displaces the charge before it. So a
// decision stores nothing, the memory is fixed, and a first use is never refused. The price is that
// a second use goes unnoticed with a probability of 1 - e^(-n/16384) after n other settlements.
type settledCharges [64]struct {
	mu    sync.Mutex
	slots [256]opaque.Settled
}

// record is opaque.Settled.Record for the slot of r. A free receipt changes no charge, so it can be
// used any number of times.
func (t *settledCharges) record(r *opaque.ReceiptData, tokens int64) (ok bool) {
	if r.Kind == opaque.Free {
		return true
	}
	mu, slot := t.slotOf(r)
	mu.Lock()
	defer mu.Unlock()
	return slot.Record(r, tokens)
}

// hasUsed is opaque.Settled.HasUsed for the slot of r.
func (t *settledCharges) hasUsed(r *opaque.ReceiptData) bool {
	mu, slot := t.slotOf(r)
	mu.Lock()
	defer mu.Unlock()
	return slot.HasUsed(r)
}

// forget empties the slot of r.
func (t *settledCharges) forget(r *opaque.ReceiptData) {
	mu, slot := t.slotOf(r)
	mu.Lock()
	defer mu.Unlock()
	*slot = opaque.Settled{}
}

// slotOf returns the slot of r, and the lock that guards it.
func (t *settledCharges) slotOf(r *opaque.ReceiptData) (*sync.Mutex, *opaque.Settled) {
	shard := &t[r.Serial%uint64(len(t))]
	return &shard.mu, &shard.slots[r.Serial/uint64(len(t))%uint64(len(shard.slots))]
}
