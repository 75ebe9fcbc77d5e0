package cluster

import (
	"sync"

	"github.com/shoal-dev/shoal/internal/opaque"
)

// settledCharges remembers the charges that this node has settled recently. A receipt that is used twice must
// not refund twice. The key's owner checks that too. But the owner misses a second use if slack admitted the
// request and its charge isn't reported yet, if the refund doesn't reach the owner, or if the key has moved
// since the first use. A settledCharges is safe for concurrent use.
//
// The table has 16,384 cells. A settled charge goes into the cell that its random serial selects, and
// overwrites the charge that was there. So Take needs to store nothing, the memory is fixed, and a first use
// is never refused. The price is that a second use goes unnoticed with a probability of 1 - e^(-n/16384)
// after n other settlements: 6 % after 1,000.
type settledCharges [64]struct {
	mu    sync.Mutex
	cells [256]opaque.Settled
}

// record records that r is settled for the given tokens. It returns false if r was used before, and tokens
// doesn't raise the charge; see opaque.Settled.Record. A free receipt changes no charge, so it can be used
// any number of times.
func (t *settledCharges) record(r *opaque.ReceiptData, tokens int64) (ok bool) {
	if r.Kind == opaque.Free {
		return true
	}
	mu, cell := t.cellOf(r)
	mu.Lock()
	defer mu.Unlock()
	return cell.Record(r, tokens)
}

// hasUsed reports whether the table remembers that r was settled or refunded.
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
