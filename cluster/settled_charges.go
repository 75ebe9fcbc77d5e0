package cluster

import (
	"sync"

	"github.com/shoal-dev/shoal/internal/opaque"
)

// settledCharges remembers the charges that this node has settled recently. It recognizes the second
// uses that the key's owner can't: under slack, while the owner is silent, and after the key has moved.
// It is safe for concurrent use.
//
// A charge has the cell that its random serial selects, and displaces the charge before it. So a
// decision stores nothing, the memory is fixed, and a first use is never refused. The price is that
// a second use goes unnoticed with a probability of 1 - e^(-n/16384) after n other settlements.
type settledCharges [64]struct {
	mu    sync.Mutex
	cells [256]opaque.Settled
}

// record is opaque.Settled.Record for the cell of r. A free receipt changes no charge, so it can be
// used any number of times.
func (t *settledCharges) record(r *opaque.ReceiptData, tokens int64) (ok bool) {
	if r.Kind == opaque.Free {
		return true
	}
	mu, cell := t.cellOf(r)
	mu.Lock()
	defer mu.Unlock()
	return cell.Record(r, tokens)
}

// hasUsed is opaque.Settled.HasUsed for the cell of r.
func (t *settledCharges) hasUsed(r *opaque.ReceiptData) bool {
	mu, cell := t.cellOf(r)
	mu.Lock()
	defer mu.Unlock()
	return cell.HasUsed(r)
}

// forget empties the cell of r.
func (t *settledCharges) forget(r *opaque.ReceiptData) {
	mu, cell := t.cellOf(r)
	mu.Lock()
	defer mu.Unlock()
	*cell = opaque.Settled{}
}

// cellOf returns the cell of r, and the lock that guards it.
func (t *settledCharges) cellOf(r *opaque.ReceiptData) (*sync.Mutex, *opaque.Settled) {
	shard := &t[r.Serial%uint64(len(t))]
	return &shard.mu, &shard.cells[r.Serial/uint64(len(t))%uint64(len(shard.cells))]
}
