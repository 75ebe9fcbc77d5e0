package partition

import (
	"cmp"
	"errors"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// A retired copy is a last resort, in case a partition's owner and standby fail soon after they got it.
//
// C and D, the replicas of a broken release, become the owner and the standby of a partition, and
// crash together a second later. So the former owner A and standby B don't discard their copies, but
// retire them: a claim that finds nothing else starts from the latest retired copy (script 37).
//
// A retired copy lacks all charges, refunds and resets since the move. So it is stored apart from
// the replica's buckets: it decides no request, goes into no snapshot, and delays no shutdown.
//
// A rolling deploy stops A and B as soon as C and D are ready, so their retired copies would vanish just
// when they are needed. A leaving replica therefore passes its copies on to a member that probably still
// runs the old release.

// ErrRetiredCopy is the reason for a loss if a claim has found only a retired copy.
var ErrRetiredCopy = errors.New("only a former holder had a copy")

// retire discards the buckets and, if they are complete, keeps them as a retired copy. Call it once
// an owner and its standby have all charges that are in these buckets.
func (p *partition) retire() {
	c := p.copyToRetire()
	p.discard()
	if c != nil {
		p.keepRetired(*c)
	}
}

// copyToRetire returns the buckets as a retired copy, or nil if they aren't a complete copy.
func (p *partition) copyToRetire() *sibling {
	if p.isBlank() || p.incomplete {
		return nil
	}
	c := p.copyWithLedger()
	return &sibling{bucketCopy: bucketCopy{ancestry: c.ancestry, lastReports: c.lastReports, buckets: c.buckets}, time: p.now}
}

func (p *partition) keepRetired(c sibling) {
	p.Store.Retire(p.number, c.buckets, c.time, p.now)
	c.buckets = nil
	p.retired = &c
}

// retiredCopy returns this replica's retired copy, or nil.
func (p *partition) retiredCopy() *sibling {
	if p.retired == nil {
		return nil
	}
	buckets, ok := p.Store.Retired(p.number, p.now)
	if !ok {
		return nil
	}
	c := *p.retired
	c.buckets = buckets
	return &c
}

// dropRetired deletes the retired copy. Call it when the replica receives newer buckets.
func (p *partition) dropRetired() {
	if p.retired != nil {
		p.Store.DropRetired(p.number)
		p.retired = nil
	}
}

// updateBestRetired keeps c if it is the latest retired copy that the running claim has found. c
// may be nil.
func (p *partition) updateBestRetired(c *sibling) {
	if c == nil {
		return
	}
	if p.bestRetired == nil || c.position.after(p.bestRetired.position) {
		p.bestRetired = c
	}
}

// LongRunningMember returns a member that isn't leaving, and probably doesn't run the newest
// release: one that joined at least store.RetiredTTL ago, or else the oldest. It returns 0 if no
// such member answers.
func (t *Table) LongRunningMember(now clock.Instant) replica.Incarnation {
	t.now = now
	members := t.currentHealth().eligibleHolders
	if len(members) == 0 {
		return 0
	}
	isOld := func(m replica.Incarnation) bool { return !t.hasJoinedWithin(m, store.RetiredTTL) }
	if slices.ContainsFunc(members, isOld) {
		old := prefer(members, isOld)
		return old[uint64(t.Self)%uint64(len(old))] // so that leaving replicas choose different members
	}
	return slices.MinFunc(members, func(a, b replica.Incarnation) int { return cmp.Compare(t.joined[a], t.joined[b]) })
}

// AppendRetired appends this replica's latest copy of a partition to a batch, if it has one, for
// the recipient to keep as a retired copy. A leaving replica calls it after its handover.
func (t *Table) AppendRetired(batch []byte, i int, now clock.Instant) []byte {
	t.now = now
	var c *sibling
	t.update(&t.partitions[i], func(p *partition) { c = cmp.Or(p.copyToRetire(), p.retiredCopy()) })
	if c == nil {
		return batch
	}
	return t.encoder.appendMessage(batch, &Message{Message: handoff.Message{Kind: keepRetired}, partition: i, retired: c}, now)
}

// receiveRetired stores a leaving replica's retired copy, unless this replica has buckets from an
// owner or a newer retired copy. c may be nil.
func (p *partition) receiveRetired(c *sibling) {
	if c == nil || !p.isBlank() { // we will retire our own buckets when the partition moves on
		return
	}
	if own := p.retiredCopy(); own == nil || c.position.after(own.position) {
		p.keepRetired(*c)
	}
}
