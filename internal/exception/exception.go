// Package exception holds the lasting exceptions of a rule, for single keys and for networks. A
// rules file attaches them to its rules, and the node applies them.
package exception

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

// Exception changes a rule for a key, or for the keys that are addresses in a network.
type Exception struct {
	Key    string // a key, an address, or a network such as 10.0.0.0/8
	Change bucket.Change

	weaker *Exception // the next weaker exception that also covers Key, or nil
}

// Changes returns all changes for the keys of e, the weakest first. e may be nil.
func (e *Exception) Changes() []bucket.Change {
	if e == nil {
		return nil
	}
	return append(e.weaker.Changes(), e.Change)
}

// table holds the exceptions of one rule. It is immutable.
type table struct {
	all           []Exception
	byKey         map[string]*Exception
	byNetwork     map[netip.Prefix]*Exception
	prefixLengths []int // the distinct prefix lengths in byNetwork, in ascending order
}

// Attach gives a rule its exceptions. The rule must not be in use yet. Of two exceptions for one
// key, the later one is stronger, and a smaller network is stronger than a larger one.
func Attach(rule *bucket.Rule, all []Exception) {
	if len(all) == 0 {
		return
	}
	t := &table{all: slices.Clone(all), byKey: map[string]*Exception{}, byNetwork: map[netip.Prefix]*Exception{}}
	slices.SortStableFunc(t.all, func(a, b Exception) int { return cmp.Compare(Network(a.Key).Bits(), Network(b.Key).Bits()) })
	for i := range t.all {
		e := &t.all[i]
		e.weaker = t.find(e.Key)
		if network := Network(e.Key); network.IsValid() {
			t.byNetwork[network], t.prefixLengths = e, slices.Compact(append(t.prefixLengths, network.Bits()))
		} else {
			t.byKey[e.Key] = e
		}
	}
	opaque.Rule(rule).Exceptions = t
}

// Find returns the strongest exception for a key, or nil.
func Find(rule *bucket.Rule, key string) *Exception {
	if t, ok := opaque.Rule(rule).Exceptions.(*table); ok {
		return t.find(key)
	}
	return nil
}

// List returns the exceptions of a rule. The caller must not change them.
func List(rule *bucket.Rule) []Exception {
	if t, ok := opaque.Rule(rule).Exceptions.(*table); ok {
		return t.all
	}
	return nil
}

func (t *table) find(key string) *Exception {
	if e := t.byKey[key]; e != nil || len(t.prefixLengths) == 0 {
		return e
	}
	client := Network(key)
	for _, length := range slices.Backward(t.prefixLengths) {
		if length > client.Bits() {
			continue
		}
		if e := t.byNetwork[netip.PrefixFrom(client.Addr(), length).Masked()]; e != nil {
			return e
		}
	}
	return nil
}

// Network parses a key as a network or an address. For any other key the result is invalid.
func Network(key string) netip.Prefix {
	const longest = len("ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255/128")
	if len(key) > longest {
		return netip.Prefix{}
	}
	if strings.Contains(key, "%") {
		// netip would take the escapes in a key such as 2001:db8::%2F64/%2Fa, which has an address and a
		// path, for an IPv6 zone. The key of a client's address has no zone.
		return netip.Prefix{}
	}
	if a, err := netip.ParseAddr(key); err == nil {
		return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
	}
	network, _ := netip.ParsePrefix(key)
	if a := network.Addr(); a.Is4In6() && network.Bits() >= 96 {
		network = netip.PrefixFrom(a.Unmap(), network.Bits()-96)
	}
	return network.Masked()
}
