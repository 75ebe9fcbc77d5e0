package membership

import (
	"errors"
	"slices"
	"sync"

	"github.com/shoal-dev/shoal/internal/clock"
)

// This file distinguishes a crash from a network split. The result is only for status pages, and
// affects no decision.

// MaybeCutOff returns the sorted addresses at which a replica may run and count separately: those
// of lost members and missing seeds, unless nothing listens there or the member was replaced.
func (m *Membership) MaybeCutOff() []string {
	replaced := m.known.replacedAddresses()
	addresses := slices.DeleteFunc(slices.Concat(m.Lost(), m.MissingSeeds()), func(address string) bool {
		return replaced[address] || m.closedPorts.has(address)
	})
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// Unreplaced returns the sorted addresses of the lost members that have no replacement, meaning
// that no member has joined since they were lost.
func (m *Membership) Unreplaced() []string {
	replaced := m.known.replacedAddresses()
	return slices.DeleteFunc(m.Lost(), func(address string) bool { return replaced[address] })
}

// replacedAddresses reports, for the address of each former member, whether a current member joined
// after the former one was declared dead. It ignores replicas with AskOnly.
func (t *memberTable) replacedAddresses() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	var lastJoin clock.Instant
	lastEnd := map[string]clock.Instant{}
	for _, known := range t.byID {
		switch {
		case known.askOnly:
		case known.endedAt == 0:
			lastJoin = max(lastJoin, known.firstSeen)
		default:
			lastEnd[known.address] = max(lastEnd[known.address], known.endedAt)
		}
	}
	replaced := map[string]bool{}
	for address, end := range lastEnd {
		replaced[address] = lastJoin > end
	}
	return replaced
}

// closedPorts is the set of addresses at which the last join failed with "connection refused". It
// is safe for concurrent use.
type closedPorts struct{ addresses sync.Map }

// record adds address to the set if its join was refused, and otherwise removes it.
func (c *closedPorts) record(address string, err error) {
	if err != nil && errors.Is(classifyJoinError(err), errRefused) {
		c.addresses.Store(address, true)
	} else {
		c.addresses.Delete(address)
	}
}

func (c *closedPorts) has(address string) bool {
	_, ok := c.addresses.Load(address)
	return ok
}

// prune removes all addresses except those of missing seeds and lost members.
func (c *closedPorts) prune(missing []string, lost map[string]bool) {
	for key := range c.addresses.Range {
		if address := key.(string); !lost[address] && !slices.Contains(missing, address) {
			c.addresses.Delete(address)
		}
	}
}
