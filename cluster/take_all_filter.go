package cluster

import (
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// denialFilterTTL is how long after a key's denial TakeAll keeps peeking before it charges.
const denialFilterTTL = time.Minute

// denialFilter is an approximate set of recently denied keys, which TakeAll must peek at before
// charging. Like a Bloom filter, it can have false positives. A key's digest selects a cell, which
// holds the clock.Instant until which the keys of that cell count as denied.
//
// Suppose that a client is over its limit under one rule, and keeps asking. If TakeAll charged at
// once, each attempt would hold tokens of the other rules until its refund. The cache of denials
// can't prevent that, because a flood of other keys evicts its entries. Here keys share cells and
// nothing is evicted, and a false positive only costs the round trip of a needless peek.
type denialFilter [4096]atomic.Int64

func (f *denialFilter) cell(key store.Digest) *atomic.Int64 {
	return &f[key.Lo%uint64(len(f))]
}

func (f *denialFilter) recordDenial(key store.Digest, now clock.Instant) {
	f.cell(key).Store(int64(now.Add(denialFilterTTL)))
}

func (f *denialFilter) wasDenied(key store.Digest, now clock.Instant) bool {
	return int64(now) < f.cell(key).Load()
}
