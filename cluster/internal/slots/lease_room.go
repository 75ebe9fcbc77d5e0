package slots

// A rule whose leases leak must not take the room of other rules. So a rule gets another lease only
// while it has less than a factor times the room that is still free, as with the memory of buckets
// (see store.memoryFactor). Running and ended leases each have a room of their own.

// roomPerMaxLeases is the room of all rules together, as a multiple of Config.MaxLeases.
const roomPerMaxLeases = 3

// roomFactor is how many leases a rule may have for each free place.
type roomFactor float64

const (
	// newLeaseFactor lets one rule have Config.MaxLeases, and two rules 3/4 of that each.
	newLeaseFactor roomFactor = 0.5
	// copiedLeaseFactor applies to leases that an owner has accepted before. It lets one rule have
	// twice as many, so that a full replica can still take over from another one.
	copiedLeaseFactor roomFactor = 2
)

// leaseCount counts leases by their rules. The zero value counts none.
type leaseCount struct {
	total  int
	byRule map[uint32]int // by Digest.RuleTag
}

func (c *leaseCount) add(l lease, delta int) {
	if c.byRule == nil {
		c.byRule = map[uint32]int{}
	}
	rule := l.Digest.RuleTag()
	c.total += delta
	c.byRule[rule] += delta
	if c.byRule[rule] == 0 {
		delete(c.byRule, rule)
	}
}

// hasRoom reports whether the rule of l may add a lease to those that c counts. t.mu is held.
func (t *Table) hasRoom(c *leaseCount, l lease, factor roomFactor) bool {
	free := roomPerMaxLeases*t.MaxLeases - c.total
	return float64(c.byRule[l.Digest.RuleTag()]) < float64(factor)*float64(free)
}
