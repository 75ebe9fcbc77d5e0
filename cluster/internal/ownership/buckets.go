package ownership

import (
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/cluster/internal/reports"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// maxBursts bounds the consumption that a report can cause, in bursts.
const maxBursts = 4

// buckets is all that the rules of type partition need from outside: the buckets of the partition at
// a certain time, and the answers to recent requests. The model checker has its own.
type buckets interface {
	now() clock.Instant
	copy() []byte
	// replace overwrites the buckets that are in a copy. A whole copy also removes all others.
	replace(copy []byte, whole bool) error
	// merge keeps the larger consumption of each bucket. If the stray supersedes those before it,
	// their buckets are removed first, unless an owner has changed them.
	merge(s *stray, supersedes bool) error
	// charge charges tokens to the key of a note. The next copy for the standby has the key in any case.
	charge(n *reports.Note, tokens int64)
	// recharge charges notes again to the buckets that a copy has just overwritten.
	recharge(c *bucketCopy, notes []*reports.Note, charged func(reports.Charge) int64)
	// remember remembers a request as allowed, and returns the tokens that were charged for it before.
	remember(c reports.Charge) (earlier int64)
	// substitute returns another member that could own the partition, or 0.
	substitute() replica.Incarnation
	// lose reports that some buckets are gone for good.
	lose(reason error)
}

// storeBuckets are the buckets of a partition in the store. They count and skip what is unreadable, so their only
// error is store.ErrNoRoom.
type storeBuckets struct {
	o         *Ownership
	partition int
	time      clock.Instant
}

func (b storeBuckets) now() clock.Instant { return b.time }

func (b storeBuckets) copy() []byte { return b.o.Store.AppendCopy(nil, b.partition, b.time) }

func (b storeBuckets) replace(copy []byte, whole bool) error {
	return b.o.skipUnreadableLocked(b.o.Store.Replace(b.partition, copy, whole, b.time))
}

func (b storeBuckets) merge(s *stray, supersedes bool) error {
	b.o.received(b.partition)
	return b.o.skipUnreadableLocked(b.o.Store.Merge(b.partition, s.buckets, supersedes, s.time, b.time))
}

func (b storeBuckets) charge(n *reports.Note, tokens int64) {
	b.o.Store.ChargeUpTo(lateCharge(n, tokens), b.time)
}

func (b storeBuckets) recharge(c *bucketCopy, notes []*reports.Note, charged func(reports.Charge) int64) {
	if len(notes) == 0 {
		return
	}
	overwritten := b.o.Store.Overwritten(b.partition, c.buckets, c.whole, b.time)
	for _, n := range notes {
		charge := lateCharge(n, n.Owed(charged))
		charge.Only = overwritten
		b.o.Store.ChargeUpTo(charge, b.time)
	}
}

func lateCharge(n *reports.Note, tokens int64) store.LateCharge {
	return store.LateCharge{Rule: n.Rule, Digest: n.Digest, Tokens: tokens, Alone: n.Alone, MaxBursts: maxBursts}
}

func (b storeBuckets) remember(c reports.Charge) (earlier int64) {
	v := store.Verdict{Allowed: true, Degraded: true, Charged: c.Tokens}
	return b.o.Answers.Remember(c.ID, b.partition, c.Tokens, &v, b.time)
}

func (b storeBuckets) substitute() replica.Incarnation {
	return pick(b.partition, b.o.substitutes(b.partition, b.time))
}

func (b storeBuckets) lose(reason error) { b.o.lose(b.partition, reason) }
