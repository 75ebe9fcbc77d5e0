package store

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/shoal-dev/shoal/internal/limit"
)

// bucketBytes is the usual length of a bucket in a copy. A copy is a list of buckets. Each
// bucket has these fields, in big-endian order:
//
//	16 bytes  id: Digest.Hi of the key, and bucketID's Lo
//	 4 bytes  the number n of the Spec in this copy, from 1 on. 0 is a full bucket without
//	          further fields. restoredFlag may be added
//	 4 bytes  only where n is used first: the length of the encoded Spec, and the Spec
//	 8 bytes  State.FullAt, as a time from now on
//	 8 bytes  State.Detail
//	 4 bytes  State.Before
//	 4 bytes  the length of State.Log, and 8 bytes for each time, from now on
//
// Only durations travel. So the time on the way makes a copy stricter, never looser.
const bucketBytes = 44

// copyWriter writes a copy.
type copyWriter struct {
	b     []byte
	specs []uint32 // numbers in Store.specs, in the order of the copy
}

// add adds the bucket with this id. A full bucket may have no entry.
func (w *copyWriter) add(s *Store, sh *shard, id Digest, e *entry, now int64) {
	b := binary.BigEndian.AppendUint64(w.b, id.Hi)
	b = binary.BigEndian.AppendUint64(b, id.Lo)
	if e == nil || e.full <= now {
		w.b = binary.BigEndian.AppendUint32(b, 0)
		return
	}
	number, flag := e.spec&specMask, e.spec&restoredFlag
	if i := slices.Index(w.specs, number); i >= 0 {
		b = binary.BigEndian.AppendUint32(b, uint32(i+1)|flag)
	} else {
		w.specs = append(w.specs, number)
		encoded := s.specs.at(number).encoded
		b = binary.BigEndian.AppendUint32(b, uint32(len(w.specs))|flag)
		b = binary.BigEndian.AppendUint32(b, uint32(len(encoded)))
		b = append(b, encoded...)
	}
	b = binary.BigEndian.AppendUint64(b, uint64(e.full-now))
	b = binary.BigEndian.AppendUint64(b, e.used)
	b = binary.BigEndian.AppendUint32(b, e.before)
	var log limit.Log
	if e.spec&logFlag != 0 {
		log = *sh.logs[e.id]
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(log)))
	for _, charged := range log {
		b = binary.BigEndian.AppendUint64(b, uint64(charged-now))
	}
	w.b = b
}

// AppendCopy appends a copy of all buckets of a partition to b, for Replace and Merge.
func (s *Store) AppendCopy(b []byte, partition int, now int64) []byte {
	sh := s.shard(partition)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	w := copyWriter{b: b}
	for i := range sh.slots {
		if e := &sh.slots[i]; e.spec != 0 && e.full > now && e.id.Partition() == partition && !isShared(e.id) {
			w.add(s, sh, e.id, e, now)
		}
	}
	return w.b
}

// received is one bucket of a copy.
type received struct {
	id    Digest
	part  *limit.Part // nil for a full bucket
	state limit.State
	flag  uint32 // restoredFlag, or 0
}

// isPossible reports whether the algorithm can have made the state. Other states could make
// the algorithm panic.
func (r *received) isPossible(now int64) bool {
	if r.part == nil || r.part.Spec.Kind != limit.SlidingLog {
		return int64(r.state.Detail) >= 0 && r.state.Log == nil
	}
	if r.state.Log == nil || !slices.IsSorted(*r.state.Log) {
		return false
	}
	log, per := *r.state.Log, r.part.Spec.Per
	last := log[len(log)-1]
	return last <= now+per && last+per == r.state.FullAt && log[0] >= last-2*per
}

var errCopy = errors.New("store: malformed copy")

// readCopy reads and checks a copy of a partition.
func readCopy(b []byte, partition int, specs *specs, now int64) ([]received, error) {
	r := copyReader{b: b, specs: specs, now: now}
	buckets := make([]received, 0, len(b)/bucketBytes)
	for len(r.b) > 0 && r.err == nil {
		id, number := Digest{r.uint64(), r.uint64()}, r.uint32()
		bucket := received{id: id, part: r.part(int(number &^ restoredFlag)), flag: number & restoredFlag}
		if bucket.part != nil {
			bucket.state = limit.State{FullAt: r.time(), Detail: r.uint64(), Before: r.uint32(), Log: r.log()}
		}
		if bucket.id.Partition() != partition || !bucket.isPossible(now) {
			return nil, errCopy
		}
		buckets = append(buckets, bucket)
	}
	return buckets, r.err
}

// copyReader reads the fields that copyWriter writes. After an error all fields are 0.
type copyReader struct {
	b     []byte
	specs *specs
	now   int64
	parts []*limit.Part // by the numbers in this copy
	err   error
}

func (r *copyReader) fail() { r.b, r.err = nil, errCopy }

func (r *copyReader) uint32() uint32 {
	if len(r.b) < 4 {
		r.fail()
		return 0
	}
	n := binary.BigEndian.Uint32(r.b)
	r.b = r.b[4:]
	return n
}

func (r *copyReader) uint64() uint64 { return uint64(r.uint32())<<32 | uint64(r.uint32()) }

// time reads a duration from now on, and returns the time. now is negative if a snapshot is older than the
// process.
func (r *copyReader) time() int64 {
	duration := int64(r.uint64())
	if duration > math.MaxInt64-max(r.now, 0) {
		return math.MaxInt64
	}
	return r.now + duration
}

// log reads a limit.State.Log.
func (r *copyReader) log() *limit.Log {
	n := int(r.uint32())
	if n == 0 {
		return nil
	}
	if n > len(r.b)/8 {
		r.fail()
		return nil
	}
	log := make(limit.Log, n)
	for i := range log {
		log[i] = r.time()
	}
	return &log
}

// part reads the Spec with the number n. The result is nil for a full bucket.
func (r *copyReader) part(n int) *limit.Part {
	switch {
	case n == 0:
		return nil
	case n <= len(r.parts):
		return r.parts[n-1]
	case n > len(r.parts)+1:
		r.fail()
		return nil
	}
	length := int(r.uint32())
	if length > len(r.b) {
		r.fail()
		return nil
	}
	part, err := r.specs.decode(r.b[:length])
	if err != nil {
		r.fail()
		return nil
	}
	r.b, r.parts = r.b[length:], append(r.parts, part)
	return part
}
