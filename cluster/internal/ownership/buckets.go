package ownership

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// maxBursts bounds the consumption that a report can cause, in bursts.
const maxBursts = 4

// buckets has the buckets of a partition at a certain time, and the answers to recent requests.
type buckets interface {
	now() int64
	clocks() limit.Time // now with the wall clock
	copy() []byte
	// replace overwrites the buckets in a copy. A whole copy also removes all further buckets.
	replace(copy []byte, whole bool) error
	// merge keeps the larger consumption of each bucket.
	merge(copy []byte) error
	// restore is Store.Restore.
	restore(c *savedCopy, isLatest bool)
	// contains reports whether a copy has the buckets of the note's key.
	contains(copy []byte, n *note) bool
	// charge charges tokens. The next copy for the standby has the
	// key in any case.
	charge(n *note, tokens int64)
	// allow remembers a request as allowed, and returns the tokens that were charged for the request before.
	allow(c charge) (earlier int64)
}

// storeBuckets are the buckets of a partition in the store.
type storeBuckets struct {
	o         *Ownership
	partition int
	time      int64
}

func (b *storeBuckets) now() int64 { return b.time }

func (b *storeBuckets) clocks() limit.Time { return b.o.Store.Time(b.time) }

func (b *storeBuckets) copy() []byte { return b.o.Store.AppendCopy(nil, b.partition, b.time) }

func (b *storeBuckets) replace(copy []byte, whole bool) error {
	return acceptLoss(b.o.Store.Replace(b.partition, copy, whole, b.time))
}

func (b *storeBuckets) merge(copy []byte) error {
	return acceptLoss(b.o.Store.Merge(b.partition, copy, b.time))
}

// acceptLoss returns every error but a lack of room, which the store counts.
func acceptLoss(err error) error {
	if errors.Is(err, store.ErrNoRoom) {
		return nil
	}
	return err
}

func (b *storeBuckets) restore(c *savedCopy, isLatest bool) {
	if err := b.o.Store.Restore(b.partition, c.buckets, isLatest, c.time, b.time); err != nil {
		b.o.warnOfLoss(err)
	}
	b.o.markUnsaved(b.partition)
	b.o.copies.Send()
}

// contains uses that each bucket in a copy begins with the first half of the digest.
func (b *storeBuckets) contains(copy []byte, n *note) bool {
	return bytes.Contains(copy, binary.BigEndian.AppendUint64(nil, n.digest.Hi))
}

func (b *storeBuckets) charge(n *note, tokens int64) {
	b.o.Store.ChargeUpTo(n.rule, n.digest, tokens, n.alone, maxBursts, b.time)
}

func (b *storeBuckets) allow(c charge) (earlier int64) {
	v := store.Verdict{Allowed: true, Degraded: true, Charged: c.tokens}
	return b.o.Answers.Remember(c.id, b.partition, c.tokens, &v, b.time)
}
