package stats

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

func add(t *TopKeys[int], name string, kind Kind, key string, n int64) {
	t.Add(name, kind, store.Digest{Hi: xxhash.Sum64String(key)}, TopKey[int]{Key: key, Count: n}, 1)
}

// Two keys with more than their share are found among 5000 others, and a flood hides no key of
// another list.
func TestTopKeysInAFlood(t *testing.T) {
	top := &TopKeys[int]{Size: 2}
	add(top, "api", Used, "alice", 1)
	add(top, "login", Used, "bob", 1)
	for i := range 5000 {
		add(top, "login", Denied, fmt.Sprint("flood ", i), 1)
		if i%4 == 0 {
			add(top, "login", Denied, "mallory", 1)
		}
		if i%10 == 0 {
			add(top, "login", Denied, "trudy", 2)
		}
	}
	const want = "[{api [{0 alice false 1 0}] []} {login [{0 bob false 1 0}] [{0 mallory false 1250 0} {0 trudy false 1000 0}]}]"
	if got := fmt.Sprint(top.List(1)); got != want {
		t.Errorf("List() = %s, want %s", got, want)
	}
}

func TestTopKeysAreHalved(t *testing.T) {
	top := &TopKeys[int]{Size: 3}
	add(top, "api", Used, "alice", 8)
	add(top, "api", Used, "bob", 4)
	for i, want := range []string{"[{0 alice false 8 0} {0 bob false 4 0}]", "[{0 alice false 1 0}]", "[]"} {
		if got := fmt.Sprint(top.List(1 + clock.Instant(3*i)*clock.Instant(Used.halfLife()))[0].Used); got != want {
			t.Errorf("Used after %d halvings = %s, want %s", 3*i, got, want)
		}
	}
}

func TestTopKeysAreBounded(t *testing.T) {
	top, off := &TopKeys[int]{Size: 1}, new(TopKeys[int])
	for i := range 4 * maxTopRules {
		add(top, fmt.Sprint(i/2), Used, strings.Repeat("k", 1000), math.MaxInt64)
		add(off, "api", Used, "alice", 1)
	}
	all := top.List(1)
	if k := all[0].Used[0]; len(all) != maxTopRules || len(k.Key) != maxKeyBytes || !k.Truncated || k.Count != math.MaxInt64 || off.List(1) != nil {
		t.Errorf("List() has %d rules and the key %+v, and is %v with Size 0; want %d rules, a truncated key with Count MaxInt64, and nil", len(all), k, off.List(1), maxTopRules)
	}
}

func TestBothListsHaveTheLastRule(t *testing.T) {
	top := TopKeys[string]{Size: 1}
	top.Add("api", Used, store.Digest{Hi: 1}, TopKey[string]{Rule: "gold", Count: 1}, 0)
	top.Add("api", Denied, store.Digest{Hi: 1}, TopKey[string]{Rule: "free", Count: 1}, 0)
	if lists := top.List(0)[0]; lists.Used[0].Rule != "free" || lists.Denied[0].Rule != "free" {
		t.Errorf("List()[0] = %+v, want the rule free in both lists", lists)
	}
}
