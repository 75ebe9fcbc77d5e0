package slots

// A replica has room for a bounded number of leases, and a rule whose leases leak must not use up
// the room of the other rules. So a rule gets another lease only while its number of leases is less
// than a factor times the free room, as with the memory of buckets (see store.memoryFactor). With
// room for 300,000 leases and a factor of 0.5, a single rule stops at 100,000, which is half of the
// 200,000 that are still free. Running and ended leases are counted separately, and each kind has
// the whole room.

// roomPerMaxLeases is the room of all rules together, as a multiple of Config.MaxLeases.
const roomPerMaxLeases = 3

// roomFactor is the largest ratio of a rule's leases to the free room.
type roomFactor float64

const (
	// newLeaseFactor lets one rule have Config.MaxLeases, and two rules 3/4 of that each.
	newLeaseFactor roomFactor = 0.5
	// copiedLeaseFactor applies to leases that an owner has accepted before. It lets one rule have
	// twice Config.MaxLeases, so that a replica that accepts no new leases can still take over the
	// leases of another replica.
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
