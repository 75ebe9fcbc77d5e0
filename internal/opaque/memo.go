package opaque

import "sync/atomic"

// maxMemos bounds the values in a Memo. A rule rarely has more users than a few middlewares and one
// node.
const maxMemos = 8

// Memo caches values that other packages derive from a rule. Each rule has its own Memo, so the values
// are freed with the rule, and those packages need no map of rules, with its lock and its eviction. The
// zero Memo is empty.
type Memo struct{ values atomic.Pointer[[]memoValue] }

type memoValue struct{ owner, value any }

// Remember returns the value cached in m under the key owner, which is usually a pointer. On a miss
// it calls derive and caches the result. It is safe for concurrent use, but may call derive more
// than once for an owner.
func Remember[V any](m *Memo, owner any, derive func() V) V {
	var known []memoValue
	if p := m.values.Load(); p != nil {
		known = *p
	}
	for _, v := range known {
		if v.owner == owner {
			return v.value.(V)
		}
	}
	value := derive()
	next := append([]memoValue{{owner, value}}, known[:min(len(known), maxMemos-1)]...)
	m.values.Store(&next) // may drop the value of a concurrent call, which is then derived again
	return value
}
