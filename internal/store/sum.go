package store

import (
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
)

// This file subtracts and adds copies of a partition, bucket by bucket, for the merge after a
// network split. Package partition decides when that is safe. Blocks are never added up.

// DatedCopy is a copy of a partition, and the time when it was made.
type DatedCopy struct {
	Buckets []byte
	Made    clock.Instant
}

// Minus returns a copy, made now, of the tokens that were charged between the copy base and the later copy
// c. If part of either copy is unreadable, the result is empty, because all tokens of a bucket that is
// missing from the base would wrongly count as new charges.
func (s *Store) Minus(partition int, c, base DatedCopy, now clock.Instant) []byte {
	buckets, isWhole := s.decodeBuckets(partition, c)
	bases, hasWholeBase := s.decodeBuckets(partition, base)
	if !isWhole || !hasWholeBase {
		return nil
	}
	t := s.Time(now)
	var w recordWriter
	for id, b := range buckets {
		if beyond, ok := b.Minus(bases[id], t); ok {
			w.add(record{id: id, part: beyond.Part, state: beyond.State}, t.Now)
		}
	}
	return w.b
}

// Plus returns a copy, made now, in which each bucket has the tokens of both a and b, up to its
// capacity. It leaves out unreadable buckets.
func (s *Store) Plus(partition int, a, b DatedCopy, now clock.Instant) []byte {
	sums, _ := s.decodeBuckets(partition, a)
	added, _ := s.decodeBuckets(partition, b)
	t := s.Time(now)
	for id, b := range added {
		sums[id] = sums[id].Plus(b, t)
	}
	var w recordWriter
	for id, sum := range sums {
		w.add(record{id: id, part: sum.Part, state: sum.State}, t.Now)
	}
	return w.b
}

// Raise raises each stored bucket to its usage in sum, a result of Plus. It skips the rules with a Decrease
// since the given time, because their sum may be too high. As after Merge, Changes doesn't report the
// raised buckets.
func (s *Store) Raise(partition int, sum []byte, since, now clock.Instant) {
	// The only possible error is that a log has no room to grow, and Stats counts that.
	_ = s.applyCopy(partition, sum, now, now, func(sh *shard, records []record) {
		t, decreases := s.Time(sh.latest), sh.decreases(partition)
		for i := range records {
			r := &records[i]
			stored := s.load(sh, sh.find(r.id))
			isHigher := !stored.IsFull(t.Now) && r.bucket().Used(t) > stored.Used(t)
			if isHigher && !decreases.hasSince(r.id, since) {
				s.replace(sh, r.id, r.bucket(), 0, t.Now)
			}
		}
	})
}

// Rebase prepares the copy c for Merge. Merge keeps the larger usage, which would undo the refunds and
// resets that this store has made since the copy base. So where a stored bucket has fallen below its base,
// the result has the stored usage plus what c has beyond the base. For example, the base has 100 tokens
// used, refunds have left 20 in the store, and c has 130: the result has 50. All other buckets of c are
// unchanged, and so are those of rules without a Decrease since the given time.
func (s *Store) Rebase(partition int, c, base DatedCopy, since, now clock.Instant) DatedCopy {
	bases, hasWholeBase := s.decodeBuckets(partition, base)
	if !hasWholeBase {
		return c
	}
	var w recordWriter
	err := s.applyCopy(partition, c.Buckets, c.Made, now, func(sh *shard, records []record) {
		t, decreases := s.Time(sh.latest), sh.decreases(partition)
		for _, r := range records {
			stored, base := s.load(sh, sh.find(r.id)), bases[r.id]
			if decreases.hasSince(r.id, since) && stored.Used(t) < base.Used(t) {
				rebased := rebase(r.bucket(), base, stored, t)
				r.part, r.state = rebased.Part, rebased.State
			}
			w.add(r, int64(now))
		}
	})
	if err != nil {
		return c // Merge reports the unreadable buckets
	}
	return DatedCopy{w.b, now}
}

// rebase adds the tokens that b has beyond base to the bucket onto. If b and base can't be subtracted, it
// returns b.
func rebase(b, base, onto limit.Bucket, t limit.Time) limit.Bucket {
	beyond, ok := b.Minus(base, t)
	if !ok {
		return b
	}
	return onto.Plus(beyond, t)
}

// decodeBuckets returns the buckets of a copy, without the blocks. isWhole is false if some are
// unreadable.
func (s *Store) decodeBuckets(partition int, c DatedCopy) (_ map[Digest]limit.Bucket, isWhole bool) {
	s.buffers.mu.Lock()
	defer s.buffers.mu.Unlock()
	records, skipped, err := s.readCopy(c.Buckets, partition, int64(c.Made))
	defer clear(records) // drop the references into the copy, so that it can be collected
	buckets := make(map[Digest]limit.Bucket, len(records))
	for i := range records {
		if r := &records[i]; r.part != nil && !r.part.SameSpec(&blockPart) {
			buckets[r.id] = r.bucket()
		}
	}
	return buckets, err == nil && skipped.Err() == nil
}

// recordWriter encodes buckets that aren't in the store into a copy.
type recordWriter struct {
	b     []byte
	specs map[limit.Spec]uint32 // the number of each Spec in the copy
}

// add appends the bucket in r, unless it is full. It ignores r.spec and r.specNumber.
func (w *recordWriter) add(r record, now int64) {
	if r.part == nil || r.state.IsFull(now) {
		return
	}
	if w.specs == nil {
		w.specs = map[limit.Spec]uint32{}
	}
	r.specNumber, r.spec = w.specs[r.part.Spec], nil
	if r.specNumber == 0 {
		r.specNumber, r.spec = uint32(1+len(w.specs)), []byte(ruleOf(r.part.Spec).Encoded)
		w.specs[r.part.Spec] = r.specNumber
	}
	w.b = r.appendTo(w.b, len(w.b) == 0, now)
}
