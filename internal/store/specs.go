package store

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
)

// specTable interns the Specs of all entries, so that an entry needs to store only a number. A number
// is reused once no entry refers to it.
type specTable struct {
	list           atomic.Pointer[[]*internedSpec] // indexed by number; element 0 is unused
	minSavedPeriod time.Duration                   // Config.SnapshotMinPeriod
	bytes          atomic.Int64                    // memory used by all specs

	// mu guards the fields below, and writes to list. It may be locked while a shard is locked.
	mu      sync.RWMutex
	index   map[limit.Spec]uint32
	encoded map[string]*internedSpec
	free    []uint32
}

// internedSpec is the store's single copy of a limit.Spec, which all entries with that Spec share.
type internedSpec struct {
	limit.Part        // the ID is unset
	encoded    []byte // wire form, read by limit.DecodeRule
	isSaved    bool   // snapshots include its buckets; see Config.SnapshotMinPeriod
	refs       atomic.Int64
	// ruleBytes is the counter that includes this Spec's memory: that of the first rule to use it.
	ruleBytes *atomic.Int64
}

// specBytes is the memory of a spec, including its algorithm and its map entries.
const specBytes = 768

func newSpecs(minSaved time.Duration) *specTable {
	s := &specTable{minSavedPeriod: minSaved, index: make(map[limit.Spec]uint32), encoded: make(map[string]*internedSpec)}
	s.list.Store(&[]*internedSpec{nil})
	return s
}

// at returns the spec with number i. The caller must hold the shard lock of an entry that uses it,
// or s.mu.
func (s *specTable) at(i uint32) *internedSpec { return (*s.list.Load())[i] }

// has reports whether any entry uses part's Spec.
func (s *specTable) has(part *limit.Part) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.index[part.Spec] != 0
}

// acquire adds a reference to part's Spec, and returns the Spec's number. If the Spec is new, its
// memory is added to the counter payer.
func (s *specTable) acquire(part *limit.Part, payer *atomic.Int64) uint32 {
	s.mu.RLock()
	i, ok := s.index[part.Spec]
	if ok {
		s.at(i).refs.Add(1)
	}
	s.mu.RUnlock()
	if ok {
		return i
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i, ok = s.index[part.Spec] // another caller may have added it between the two locks
	if !ok {
		i = s.add(part.Spec, payer)
	}
	s.at(i).refs.Add(1)
	return i
}

// ruleOf returns a rule whose only limit has a valid Spec, such as that of an existing Part.
func ruleOf(numbers limit.Spec) *limit.Rule {
	rule, err := limit.NewRule([]limit.Part{{Spec: numbers}}, 0)
	if err != nil {
		panic(err) // impossible with a valid Spec
	}
	return rule
}

func (s *specTable) add(numbers limit.Spec, payer *atomic.Int64) (i uint32) {
	rule := ruleOf(numbers)
	added := &internedSpec{Part: rule.Parts[0], encoded: []byte(rule.Encoded), isSaved: fillTime(&numbers) >= s.minSavedPeriod, ruleBytes: payer}
	s.addBytes(added, +specBytes)
	list := *s.list.Load()
	if last := len(s.free) - 1; last >= 0 {
		i, s.free = s.free[last], s.free[:last]
		list[i] = added
	} else {
		i = uint32(len(list))
		list = append(list, added)
		s.list.Store(&list)
	}
	s.index[numbers], s.encoded[rule.Encoded] = i, added
	return i
}

func (s *specTable) addBytes(one *internedSpec, bytes int64) {
	s.bytes.Add(bytes)
	one.ruleBytes.Add(bytes)
}

// fillTime returns the time in which an empty bucket becomes full.
func fillTime(s *limit.Spec) time.Duration {
	nanos := float64(s.Per) * float64(s.Burst) / float64(max(s.Count, 1))
	return time.Duration(min(nanos, math.MaxInt64/2))
}

// release drops a reference to spec i, and frees the spec if that was the last one.
func (s *specTable) release(i uint32) {
	if s.at(i).refs.Add(-1) > 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	list := *s.list.Load()
	// Check again: a concurrent call may have freed or acquired the spec meanwhile.
	if unused := list[i]; unused != nil && unused.refs.Load() == 0 {
		delete(s.index, unused.Spec)
		delete(s.encoded, string(unused.encoded))
		s.addBytes(unused, -specBytes)
		list[i] = nil
		s.free = append(s.free, i)
	}
}

// decode returns the limit for an encoded Spec. It doesn't allocate if the Spec is already
// interned.
func (s *specTable) decode(encoded []byte) (*limit.Part, error) {
	s.mu.RLock()
	known := s.encoded[string(encoded)]
	s.mu.RUnlock()
	if known != nil {
		return &known.Part, nil
	}
	rule, err := limit.DecodeRule(encoded)
	if err != nil {
		return nil, err
	}
	if len(rule.Parts) != 1 {
		return nil, errInvalidBucket
	}
	return &rule.Parts[0], nil
}
