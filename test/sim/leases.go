package sim

import (
	"context"
	"slices"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// This file has the workloads for leases, and their check.

const (
	leaseMethod   = "AcquireLease"
	renewMethod   = "RenewLease"
	releaseMethod = "ReleaseLease"

	shortTTL = 2 * time.Second // lapses within a burst
)

// holdLease takes a lease. Half of the clients release it at once, and so only look at the count. The
// others renew it at any replicas, and then release it or let it lapse.
func holdLease(c *client) {
	taken, lease := c.acquireLease(shortTTL)
	if !taken.passed() {
		return
	}
	if isJob := c.IntN(2) == 0; isJob {
		for range c.IntN(4) {
			time.Sleep(shortTTL / 3)
			c.changeLease(renewMethod, taken, lease, (*cluster.Node).RenewLease)
		}
		if c.IntN(2) == 0 {
			return
		}
	}
	c.changeLease(releaseMethod, taken, lease, (*cluster.Node).ReleaseLease)
}

// leaseForLong takes a lease that outlasts the simulation without a renewal.
func leaseForLong(c *client) { c.acquireLease(cluster.MaxLeaseTTL) }

func (c *client) acquireLease(ttl time.Duration) (taken *call, lease cluster.Lease) {
	taken = c.do(call{method: leaseMethod, cost: 1, timeout: c.timeout(), ttl: ttl}, func(ctx context.Context, made *call) {
		lease, made.Decision, made.err = c.requester.AcquireLease(ctx, c.key.rule, c.key.name, ttl)
		made.timeout += c.timeout() // the slot becomes a lease even if the client has hung up
	})
	return taken, lease
}

func (c *client) changeLease(name string, taken *call, lease cluster.Lease, method leaseChange) {
	if serving := c.round.serving(); len(serving) > 0 {
		c.requester = serving[c.IntN(len(serving))]
	}
	c.do(call{method: name, timeout: c.timeout(), lease: taken}, func(ctx context.Context, made *call) {
		made.err = method(c.requester.Node, ctx, c.key.rule, c.key.name, lease)
	})
}

type leaseChange func(*cluster.Node, context.Context, *bucket.Rule, string, cluster.Lease) error

// checkLeases checks that each decision of an owner counts the leases that are surely held, and none
// that is released or past its TTL.
func checkLeases(t *trial) {
	limit, _ := t.rule.Concurrent()
	callsOf := map[*call][]*call{} // for each AcquireLease, that call and its changes
	for _, c := range t.calls {
		switch {
		case c.lease != nil:
			callsOf[c.lease] = append(callsOf[c.lease], c)
		case c.method == leaseMethod && (!c.isExact() || c.Allowed):
			callsOf[c] = []*call{c}
		}
	}
	for _, c := range t.calls {
		if c.method != leaseMethod || !c.isExact() {
			continue
		}
		var least, most int64
		for taken, calls := range callsOf {
			if taken != c {
				least += int64(count(t.surelyHolds(calls, c)))
				most += int64(count(t.mayHold(calls, c)) + count(t.mayKeepSlot(calls, c)))
			}
		}
		counted := limit - 1 - c.Remaining
		switch {
		case c.Allowed && counted < least:
			t.violate(Forgotten, c, "at least %d leases are held, not %d", least, counted)
		case c.Allowed && counted > most, !c.Allowed && limit > most:
			t.violate(Early, c, "at most %d leases are held", most)
		}
	}
}

// surelyHolds reports whether the owner that decides c must count a lease.
func (t *trial) surelyHolds(calls []*call, c *call) bool {
	if last := calls[len(calls)-1]; last.method == releaseMethod && last.from <= c.to {
		return false
	}
	return slices.ContainsFunc(calls, func(change *call) bool {
		isInForce := change.isExact() && change.to < c.from && c.to < change.from+calls[0].ttl
		return isInForce && t.ownerKnows(change, c) && !t.mayBeLostInCrash(change, c)
	})
}

// mayBeLostInCrash reports whether a change may have had no copy in a crash before the call c: the
// change was recent, or its partition had just moved.
func (t *trial) mayBeLostInCrash(change, c *call) bool {
	return slices.ContainsFunc(t.touching(change, span{change.from, c.to}), func(x *exposure) bool {
		uncopied := span{x.from - CopyDelay - t.setup.timeout(), x.from}
		movesKeys := func(o *outage) bool { return o.situation == promise.MembersChange && o.overlaps(uncopied) }
		return x.losesCopies || change.overlaps(uncopied) || slices.ContainsFunc(t.outages, movesKeys)
	})
}

// mayHold reports whether the owner that decides c may count a lease. Without a fault, that ends with
// the release, or a TTL after the last renewal. A fault may hold back a renewal, or hide the release.
func (t *trial) mayHold(calls []*call, c *call) bool {
	first, last := calls[0], calls[len(calls)-1]
	if first.from > c.to {
		return false
	}
	transit := 2 * t.setup.timeout()
	end := last.to + first.ttl + transit
	isTroubled := false
	for _, o := range t.outages {
		if (o.degrades() || o.isLink()) && o.overlaps(span{first.from, end}) {
			isTroubled, end = true, max(end, o.to+max(first.ttl, slotLifetime)+transit)
		}
	}
	if !isTroubled && last.method == releaseMethod && last.hasAnswer() {
		end = last.to
	}
	return c.from <= end
}

// mayKeepSlot reports whether the owner that decides c may count a lease a second time, as the slot
// from which it was made.
//
// A acquires the lease, but its messages are late, and a renewal through B reaches the owner first.
// A's counts don't name their slots, so the owner counts both until A's next counts arrive or expire.
func (t *trial) mayKeepSlot(calls []*call, c *call) bool {
	first := calls[0]
	isRenewedElsewhere := slices.ContainsFunc(calls, func(change *call) bool {
		return change.method == renewMethod && change.requester != first.requester && change.from <= c.to
	})
	mayBeLate := slices.ContainsFunc(t.outages, func(o *outage) bool {
		return (o.degrades() || o.isLink()) && o.overlaps(first.span) && c.from-slotLifetime <= o.to
	})
	return isRenewedElsewhere && mayBeLate
}
