package stats

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoal-dev/shoal/internal/store"
)

func TestDecisionsAreSorted(t *testing.T) {
	var d Decisions
	want := []Count{{"a", 0, 0, 1}, {"a", 0, 2, 1}, {"a", 7, 1, 2}, {"b", 1, 1, 1}}
	for _, i := range []int{3, 2, 0, 1, 2} {
		c := want[i]
		d.Add(c.Rule, store.Digest{Lo: uint64(i)}, c.Path, c.Outcome)
	}
	if got := d.List(); !slices.Equal(got, want) {
		t.Errorf("List() = %v, want %v", got, want)
	}
}

// The first 128 names have counters of their own, and all further names are counted together.
func TestDecisionsOfManyRules(t *testing.T) {
	var d Decisions
	const names = maxRules + 72
	var callers sync.WaitGroup
	for i := range uint64(4) {
		callers.Go(func() {
			for name := range names {
				d.Add(fmt.Sprint("rule ", name), store.Digest{Lo: i}, 1, 1)
			}
		})
	}
	callers.Wait()
	list := d.List()
	if len(list) != maxRules+1 || list[0] != (Count{"", 1, 1, 4 * (names - maxRules)}) {
		t.Fatalf("List() has %d counts, starting with %+v; want %d, starting with %d decisions of unnamed rules", len(list), list[0], maxRules+1, 4*(names-maxRules))
	}
	for _, c := range list[1:] {
		if c.Count != 4 {
			t.Errorf("List() contains %+v, want Count 4", c)
		}
	}
}

// A rule for each tenant costs neither memory nor a lock.
func TestFurtherRulesAreFree(t *testing.T) {
	var d Decisions
	names := make([]string, 100_000)
	for i := range names {
		names[i] = fmt.Sprint("tenant ", i)
	}
	for _, name := range names[:maxRules] {
		d.Add(name, store.Digest{}, 0, 0)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	allocations := testing.AllocsPerRun(1, func() {
		for _, name := range names {
			d.Add(name, store.Digest{}, 0, 0)
		}
	})
	if counts := len(d.List()); allocations > 0 || counts != maxRules+1 {
		t.Errorf("Add() made %v allocations and %d counts, want 0 and %d", allocations, counts, maxRules+1)
	}
}

func BenchmarkDecisions(b *testing.B) {
	for _, rules := range []int{1, 8, 128, 100_000} {
		b.Run(fmt.Sprintf("rules=%d", rules), func(b *testing.B) {
			var d Decisions
			names := make([]string, rules)
			for i := range names {
				names[i] = fmt.Sprint("rule ", i)
				d.Add(names[i], store.Digest{}, 0, 0)
			}
			i := uint64(0)
			for b.Loop() {
				i++
				d.Add(names[i%uint64(rules)], store.Digest{Lo: i}, 1, 1)
			}
		})
	}
	b.Run("one atomic addition", func(b *testing.B) {
		var n atomic.Int64
		for b.Loop() {
			n.Add(1)
		}
	})
}
