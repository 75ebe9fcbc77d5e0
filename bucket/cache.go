package bucket

import (
	"cmp"
	"strings"
	"sync"
)

// defaultMaxRules is the default of Cache.MaxRules.
const defaultMaxRules = 1 << 17

// Cache makes rules from texts that are known only at request time, such as a tenant's limit in a
// database. It parses each text once, so call Rule for every request:
//
//	var rules bucket.Cache
//	rule, err := rules.Rule("api", tenant.Limit)
//
// The zero Cache is ready for use. A Cache is safe for concurrent use, and must not be copied.
type Cache struct {
	// MaxRules is the number of rules to keep, with about 1 kB each. A full Cache drops a random
	// rule for each new one, which costs a few microseconds and loses no usage. Set it before the
	// first use. Default: 131072.
	MaxRules int

	mu    sync.RWMutex
	rules map[ruleText]*Rule
}

type ruleText struct{ name, text string }

// Rule is like ParseRule, but usually returns the same Rule for the same arguments without
// allocating.
func (c *Cache) Rule(name, text string) (*Rule, error) {
	c.mu.RLock()
	rule := c.rules[ruleText{name, text}]
	c.mu.RUnlock()
	if rule != nil {
		return rule, nil
	}
	// Clone the arguments, so that the cache doesn't pin a larger string that contains them.
	key := ruleText{strings.Clone(name), strings.Clone(text)}
	rule, err := ParseRule(key.name, key.text)
	if err != nil {
		return nil, err
	}
	c.add(key, rule)
	return rule, nil
}

func (c *Cache) add(key ruleText, rule *Rule) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.rules == nil {
		c.rules = map[ruleText]*Rule{}
	}
	// Evict a random rule. If more tenants than MaxRules send requests in turn, evicting the oldest
	// would always drop the rule that is needed next.
	for random := range c.rules {
		if len(c.rules) < cmp.Or(c.MaxRules, defaultMaxRules) {
			break
		}
		delete(c.rules, random)
	}
	c.rules[key] = rule
}
