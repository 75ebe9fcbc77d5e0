package bucket

import (
	"fmt"
	"sync"
	"testing"
)

func TestCacheParsesOnce(t *testing.T) {
	var c Cache
	first, err := c.Rule("api", "10/second")
	if err != nil {
		t.Fatal(err)
	}
	allocs := testing.AllocsPerRun(10, func() {
		if again, _ := c.Rule("api", "10/second"); again != first {
			t.Error("the same text has another rule")
		}
	})
	if allocs > 0 {
		t.Errorf("Rule(cached text) allocates %v times, want 0", allocs)
	}
	for _, other := range [][2]string{{"web", "10/second"}, {"api", "11/second"}, {"api1", "0/second"}} {
		if rule, _ := c.Rule(other[0], other[1]); rule.String() != MustRule(other[0], other[1]).String() {
			t.Errorf("Rule(%q) = %v, want the same rule as from MustRule", other, rule)
		}
	}
	if rule, err := c.Rule("api", "ten"); err == nil || rule != nil || len(c.rules) != 4 {
		t.Errorf("Rule(invalid text) = %v, %v, with %d rules cached; want an error and 4 rules", rule, err, len(c.rules))
	}
}

func TestCacheIsBounded(t *testing.T) {
	c := Cache{MaxRules: 50}
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for i := range int64(500) {
				if rule, err := c.Rule("api", fmt.Sprint(i, "/second")); err != nil || rule.Capacity() != i {
					t.Errorf("Rule(%d/second) = %v, %v; want a capacity of %d", i, rule, err, i)
				}
			}
		})
	}
	callers.Wait()
	if len(c.rules) > 50 {
		t.Errorf("the cache holds %d rules, want at most 50", len(c.rules))
	}
}
