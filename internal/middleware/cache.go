package middleware

import (
	"maps"
	"sync/atomic"

	"github.com/shoal-dev/shoal/bucket"
)

// maxCached is the largest number of rules in a Cache.
const maxCached = 256

// Cache keeps a value for each rule, for rules that are known only at a request. A full Cache starts
// again from empty, so at most maxCached rules that are no longer in use stay in memory. The zero value
// is ready for use. A Cache is safe for concurrent use.
type Cache[V any] struct {
	known atomic.Pointer[map[*bucket.Rule]V]
}

// Get returns the value of a rule, and calls newValue for a new rule.
func (c *Cache[V]) Get(rule *bucket.Rule, newValue func(*bucket.Rule) V) V {
	var old map[*bucket.Rule]V
	if known := c.known.Load(); known != nil {
		old = *known
	}
	if v, ok := old[rule]; ok {
		return v
	}
	next := map[*bucket.Rule]V{}
	if len(old) < maxCached {
		maps.Copy(next, old)
	}
	v := newValue(rule)
	next[rule] = v
	c.known.Store(&next) // may drop the entry of a concurrent call, which is then made again
	return v
}
