//go:build programs

package sidecar

import "github.com/shoal-dev/shoal/test/integration/internal/program"

// startCancellable starts a job that may get "cancel". That is an AbortSignal in Node.js, the
// cancellation of a task under asyncio, and else a TimeoutError from a signal handler.
func (c *client) startCancellable(op string, args fields) *job {
	return c.start(order{Op: op, Args: args, Cancellable: true})
}

var cancelBehaviors = []behavior{
	{"a cancelled job keeps no slot and no place", func(r *trial) {
		r.ownDriver()
		c := r.real()
		c.startCancellable("slot", r.of("one", "ttl", 3600)).holding().send("cancel").want("cancelled")
		r.awaitUsed("one", 0)
		if r.kind == blockingPython {
			return // it would hang up on a ticket that is on its way; see the next row
		}

		c.wait(r.of("slow", "wait", 0)).ok()
		j := c.startCancellable("wait", r.of("slow", "wait", 3600))
		waiting := func() int { return r.api.observer.usage(r.T, "slow", r.key).Waiting }
		program.AwaitTrue(r.T, "a place in line", func() bool { return waiting() == 1 })
		j.send("cancel").want("cancelled")
		program.AwaitTrue(r.T, "an empty line", func() bool { return waiting() == 0 })
		r.checkUsed("slow", 1)
	}},
	{"a call that was cancelled keeps nothing that it is granted", func(r *trial) {
		r.ownDriver()
		c, m := r.mocked()
		cancelDuring := func(op, path string, args fields) *mockCall {
			j := c.startCancellable(op, args)
			call := m.next(path)
			j.send("cancel").want("cancelled")
			return call
		}
		if r.kind == blockingPython {
			// An exception can leave a socket in any state, so this client hangs up, and the sidecar takes
			// the call out of its queue.
			cancelDuring("slot", "/acquire", r.of("one", "wait", 600)).awaitHangUp()
			cancelDuring("wait", "/wait", r.of("api", "wait", 600)).awaitHangUp()
			m.quiet(pause)
			return
		}
		cancelDuring("slot", "/acquire", r.of("one", "ttl", 3600, "wait", 600)).reply(slotReply("s"))
		m.next("/release").has(fields{"slot": "s"}).reply(doneReply())
		cancelDuring("slot", "/acquire", r.of("one", "ttl", 3600)).reply(slotReply("s2"))
		m.next("/release").has(fields{"slot": "s2"}).reply(doneReply())
		cancelDuring("wait", "/wait", r.of("api", "wait", 600)).reply(allowedReply("r"))
		m.nextRefund("r").reply(allowedReply("r2"))
		cancelDuring("wait", "/wait", r.of("api", "wait", 600)).reply(ticketReply("t", distantTurn, 0.1))
		m.nextRefund("t").reply(allowedReply("r2"))
		cancelDuring("wait", "/wait", r.of("api", "wait", 600)).reply(deniedReply(0))
		m.quiet(pause)
	}},
	{"a cancellation during a claim gives the ticket up once", func(r *trial) {
		r.ownDriver()
		c, m := r.mocked()
		j := c.startCancellable("wait", r.of("api", "wait", 600))
		m.nextBooking().reply(ticketReply("t", distantTurn, 0.1))
		claim := m.nextClaim()
		j.send("cancel")
		claim.reply(ticketReply("t", distantTurn, 0.1))
		m.nextRefund("t").reply(allowedReply("r"))
		j.want("cancelled")
		m.quiet(pause)
	}},
	{"a cancellation during a claim gives back the turn that it finds", func(r *trial) {
		if r.kind == blockingPython {
			return // it hangs up, and the sidecar refunds the turn
		}
		r.ownDriver()
		c, m := r.mocked()
		j := c.startCancellable("wait", r.of("api", "wait", 600))
		m.nextBooking().reply(ticketReply("t", distantTurn, 0.1))
		claim := m.nextClaim()
		j.send("cancel")
		m.nextRefund("t").reply(allowedReply("r2"))
		claim.reply(allowedReply("r"))
		m.nextRefund("r").reply(allowedReply("r2"))
		j.want("cancelled")
		m.quiet(pause)
	}},
}
