// Package stats counts what a replica does, for its metrics.
//
//	var decisions stats.Decisions
//	decisions.Add("login", digest, path, outcome)
//	counts := decisions.List()
//
// Paths and outcomes are small numbers whose meaning the caller defines.
package stats

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoal-dev/shoal/internal/store"
)

const (
	// The path and outcome passed to Add must be less than these.
	numPaths    = 8
	numOutcomes = 3

	// maxRules is the number of rules with counters of their own.
	maxRules = 128
	// numStripes is the number of copies of each counter. Callers on different cores mostly
	// use different copies, so they don't wait for each other's cache line.
	numStripes = 16
)

// Decisions counts decisions by rule, path and outcome. The first 128 rules have their own
// counters, and all other rules share the counters of the name "". The zero Decisions is ready
// for use. All methods are safe for concurrent use.
type Decisions struct {
	// rules is copied for each new rule, so that a decision takes no lock.
	rules    atomic.Pointer[map[string]*ruleCounters]
	mu       sync.Mutex // held while a rule is added
	overflow ruleCounters
}

// ruleCounters are the counters of one rule.
type ruleCounters [numStripes][numPaths][numOutcomes]atomic.Int64 // each stripe fills three cache lines

// Count is the number of decisions with the same rule name, path and outcome.
type Count struct {
	Rule          string
	Path, Outcome uint8
	Count         int64
}

// Add counts one decision. The key's digest only selects the stripe.
func (d *Decisions) Add(rule string, digest store.Digest, path, outcome uint8) {
	d.counters(rule)[digest.Lo%numStripes][path][outcome].Add(1)
}

// Declare registers a rule, so that List includes it even before its first decision.
func (d *Decisions) Declare(rule string) { d.counters(rule) }

// countersByRule returns the rules with counters of their own. The map never changes.
func (d *Decisions) countersByRule() map[string]*ruleCounters {
	if rules := d.rules.Load(); rules != nil {
		return *rules
	}
	return nil
}

// find returns the counters for a rule, or nil if the rule is new and there is room for it.
func (d *Decisions) find(rule string) *ruleCounters {
	rules := d.countersByRule()
	c := rules[rule]
	if c == nil && len(rules) == maxRules {
		return &d.overflow
	}
	return c
}

func (d *Decisions) counters(rule string) *ruleCounters {
	if c := d.find(rule); c != nil {
		return c
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.find(rule); c != nil { // another caller added the rule or filled the map meanwhile
		return c
	}
	rules := map[string]*ruleCounters{rule: new(ruleCounters)}
	maps.Copy(rules, d.countersByRule())
	d.rules.Store(&rules)
	return rules[rule]
}

// List returns all counts above 0, sorted by rule, path and outcome. A rule without decisions has
// one count of 0.
func (d *Decisions) List() []Count {
	all := d.overflow.list("")
	rules := d.countersByRule()
	for _, rule := range slices.Sorted(maps.Keys(rules)) {
		counts := rules[rule].list(rule)
		if counts == nil {
			counts = []Count{{Rule: rule}}
		}
		all = append(all, counts...)
	}
	return all
}

func (c *ruleCounters) list(rule string) (all []Count) {
	for path := range uint8(numPaths) {
		for outcome := range uint8(numOutcomes) {
			n := int64(0)
			for stripe := range c {
				n += c[stripe][path][outcome].Load()
			}
			if n > 0 {
				all = append(all, Count{rule, path, outcome, n})
			}
		}
	}
	return all
}
