// Package stats counts what a replica does, for its metrics.
//
//	var decisions stats.Decisions
//	decisions.Add("login", hash, digest, path, outcome)
//	counts := decisions.List()
//
// The meaning of paths and outcomes belongs to the caller.
package stats

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoal-dev/shoal/internal/store"
)

const (
	// paths and outcomes are the numbers of different paths and outcomes.
	paths    = 8
	outcomes = 3

	// maxRules is the number of rules with counters of their own.
	maxRules = 128
	// stripes is the number of copies of each counter. Callers on different cores mostly
	// use different copies, so they don't wait for each other's cache line.
	stripes = 16
)

// Decisions counts decisions by rule, path and outcome. The first 128 rules have their own
// counters, and all other rules share the counters of the name "". The zero Decisions is ready
// for use. All methods are safe for concurrent use.
type Decisions struct {
	rules [2 * maxRules]atomic.Pointer[ruleCounters] // a hash table with linear probing
	other ruleCounters
	mu    sync.Mutex // for adding a rule
	used  int        // places of rules in use
}

// ruleCounters are the counters of one rule.
type ruleCounters struct {
	hash     uint64
	name     string
	counters [stripes][paths][outcomes]atomic.Int64 // each stripe fills three cache lines
}

// Count is the number of decisions with the same rule name, path and outcome.
type Count struct {
	Rule          string
	Path, Outcome uint8
	Count         int64
}

// Add counts one decision about the key with the digest. hash is a hash of the rule's name;
// different names need different hashes.
func (d *Decisions) Add(rule string, hash uint64, digest store.Digest, path, outcome uint8) {
	d.counters(rule, hash).counters[digest.Lo%stripes][path][outcome].Add(1)
}

func (d *Decisions) counters(rule string, hash uint64) *ruleCounters {
	for i := hash; ; i++ {
		place := &d.rules[i%uint64(len(d.rules))]
		c := place.Load()
		if c == nil {
			c = d.fill(place, rule, hash)
		}
		if c.hash == hash || c == &d.other {
			return c
		}
	}
}

// fill gives an empty place to a rule, and returns the counters there. Another rule may have been
// faster. After maxRules the place stays empty, and the result is d.other.
func (d *Decisions) fill(place *atomic.Pointer[ruleCounters], rule string, hash uint64) *ruleCounters {
	d.mu.Lock()
	defer d.mu.Unlock()
	if place.Load() == nil && d.used < maxRules {
		place.Store(&ruleCounters{hash: hash, name: rule})
		d.used++
	}
	return cmp.Or(place.Load(), &d.other)
}

// List returns all counts above 0, sorted by rule, path and outcome.
func (d *Decisions) List() []Count {
	all := d.other.list(nil)
	for i := range d.rules {
		if c := d.rules[i].Load(); c != nil {
			all = c.list(all)
		}
	}
	slices.SortStableFunc(all, func(a, b Count) int { return cmp.Compare(a.Rule, b.Rule) })
	return all
}

func (c *ruleCounters) list(all []Count) []Count {
	for path := range uint8(paths) {
		for outcome := range uint8(outcomes) {
			n := int64(0)
			for stripe := range c.counters {
				n += c.counters[stripe][path][outcome].Load()
			}
			if n > 0 {
				all = append(all, Count{c.name, path, outcome, n})
			}
		}
	}
	return all
}
