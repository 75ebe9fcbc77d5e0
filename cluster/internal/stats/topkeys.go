package stats

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	maxKeyBytes = 256 // longer keys are truncated
	maxTopRules = 64
	// trackedPerListedKey is how many keys a ranking tracks for each key that it lists. A higher
	// value makes the counts more accurate.
	trackedPerListedKey = 10
)

// TopKeys tracks the most used and the most denied keys for each rule name. R is the type of a
// rule. All methods are safe for concurrent use.
type TopKeys[R any] struct {
	Size int // keys per list; 0 disables counting

	mu    sync.Mutex
	rules map[string]*[2]ranking[R] // indexed by rule name, then by Kind
}

// Kind says what a ranking counts.
type Kind int

// A ranking counts either used tokens or denials.
const (
	Used Kind = iota
	Denied
)

// halfLife returns how often counts are halved. Counts of used tokens decay slowly, because quotas
// span days.
func (k Kind) halfLife() time.Duration {
	if k == Used {
		return 24 * time.Hour
	}
	return time.Hour
}

// TopKey is a key with its approximate count, which may be too high by up to MaxOvercount. Its
// fields must match those of cluster.TopKey.
type TopKey[R any] struct {
	Rule                R
	Key                 string
	Truncated           bool
	Count, MaxOvercount int64
}

// Add adds k.Count to a key's count. It never blocks: if another goroutine holds the lock, the
// sample is dropped.
func (t *TopKeys[R]) Add(name string, kind Kind, digest store.Digest, k TopKey[R], now clock.Instant) {
	if t.Size == 0 || k.Count <= 0 || !t.mu.TryLock() {
		return
	}
	defer t.mu.Unlock()
	if t.rules[name] == nil {
		if len(t.rules) == maxTopRules {
			return
		}
		if t.rules == nil {
			t.rules = map[string]*[2]ranking[R]{}
		}
		t.rules[name] = &[2]ranking[R]{{kind: Used}, {kind: Denied}}
	}
	t.rules[name][kind].add(digest, k, trackedPerListedKey*t.Size, now)
	for i := range t.rules[name] { // the key may now have another plan of the rule, so list the latest
		t.rules[name][i].setRule(digest, k.Rule)
	}
}

// AdjustUsed adds tokens, which may be negative, to a tracked key's count of used tokens. Like Add,
// it never blocks.
func (t *TopKeys[R]) AdjustUsed(name string, digest store.Digest, tokens int64) {
	if t.Size == 0 || !t.mu.TryLock() {
		return
	}
	defer t.mu.Unlock()
	if rankings := t.rules[name]; rankings != nil {
		rankings[Used].adjustCount(digest, tokens)
	}
}

// TopRule holds the top keys of one rule name.
type TopRule[R any] struct {
	Name         string
	Used, Denied []TopKey[R]
}

// List returns the current top keys of all rules, sorted by rule name.
func (t *TopKeys[R]) List(now clock.Instant) (all []TopRule[R]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(t.rules)) {
		r := t.rules[name]
		all = append(all, TopRule[R]{name, r[Used].list(t.Size, now), r[Denied].list(t.Size, now)})
	}
	return all
}

// ranking implements the Space-Saving algorithm (Metwally, Agrawal, El Abbadi: Efficient
// Computation of Frequent and Top-k Elements in Data Streams, 2005). An untracked key replaces the
// key with the lowest count, and inherits that count. So with n cells, every key with more than 1/n
// of the total is tracked.
type ranking[R any] struct {
	kind     Kind
	heap     []cell[R]            // a binary heap; the lowest count is first
	indexes  map[store.Digest]int // each tracked key's index in heap
	halvedAt clock.Instant        // the time of the last halving
}

type cell[R any] struct {
	digest store.Digest
	TopKey[R]
}

func (r *ranking[R]) add(digest store.Digest, k TopKey[R], capacity int, now clock.Instant) {
	if r.heap == nil {
		r.heap, r.indexes, r.halvedAt = make([]cell[R], capacity), map[store.Digest]int{}, now
	}
	r.halve(now)
	i, ok := r.indexes[digest]
	c := &r.heap[i]
	if !ok {
		delete(r.indexes, c.digest)
		r.indexes[digest] = 0
		// Clone the key, so that it doesn't keep a longer string alive.
		c.digest, c.Key, c.Truncated, c.MaxOvercount = digest, strings.Clone(k.Key[:min(len(k.Key), maxKeyBytes)]), len(k.Key) > maxKeyBytes, c.Count
	}
	c.Count += min(k.Count, math.MaxInt64-c.Count)
	r.siftDown(i)
}

func (r *ranking[R]) setRule(digest store.Digest, rule R) {
	if i, ok := r.indexes[digest]; ok {
		r.heap[i].Rule = rule
	}
}

func (r *ranking[R]) adjustCount(digest store.Digest, n int64) {
	i, ok := r.indexes[digest]
	if !ok {
		return
	}
	c := &r.heap[i]
	c.Count = max(c.MaxOvercount, c.Count+min(n, math.MaxInt64-c.Count))
	for ; i > 0 && r.heap[i].Count < r.heap[(i-1)/2].Count; i = (i - 1) / 2 {
		r.swap(i, (i-1)/2)
	}
	r.siftDown(i)
}

func (r *ranking[R]) swap(i, j int) {
	r.heap[i], r.heap[j] = r.heap[j], r.heap[i]
	r.indexes[r.heap[i].digest], r.indexes[r.heap[j].digest] = i, j
}

// halve halves all counts once for each half-life that has passed. This preserves the heap order.
func (r *ranking[R]) halve(now clock.Instant) {
	times := now.Sub(r.halvedAt) / r.kind.halfLife()
	if times <= 0 {
		return
	}
	r.halvedAt = r.halvedAt.Add(times * r.kind.halfLife())
	for i := range r.heap {
		r.heap[i].Count >>= times
		r.heap[i].MaxOvercount >>= times
	}
}

// siftDown moves an entry down the heap, below all entries with lower counts.
func (r *ranking[R]) siftDown(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(r.heap); child++ {
			if r.heap[child].Count < r.heap[least].Count {
				least = child
			}
		}
		if least == i {
			return
		}
		r.swap(i, least)
		i = least
	}
}

// list returns the top n keys, ranked by the lower bound of their counts, Count - MaxOvercount.
// Ranking by Count would fail in a flood of distinct keys, where each inherits a high Count from
// the key that it evicts.
func (r *ranking[R]) list(n int, now clock.Instant) (keys []TopKey[R]) {
	r.halve(now)
	for _, c := range r.heap {
		if c.Count > 0 {
			keys = append(keys, c.TopKey)
		}
	}
	slices.SortFunc(keys, func(a, b TopKey[R]) int {
		return cmp.Or(cmp.Compare(b.Count-b.MaxOvercount, a.Count-a.MaxOvercount), cmp.Compare(a.Key, b.Key))
	})
	return keys[:min(n, len(keys))]
}
