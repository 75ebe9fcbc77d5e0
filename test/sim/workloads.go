package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// workload is a way to use keys. In its rules and times, a second is Setup.pace of a second.
type workload struct {
	name     string
	limits   []string // each is a rule
	together string   // each key has a second one under this rule, for TakeAll
	keys     int      // for each rule
	isAnyKey bool     // each call has a new key, so every fault may touch it
	isCostly bool     // its tokens would outweigh those of all others in the budgets
	needs    string   // the workload runs only in bursts with this kind of event
	// drawsAside leaves the random numbers of the other workloads as they are, and so the load that the
	// regressions and the budgets rest on. Set it for a new workload, and list that one last.
	drawsAside bool

	prepare func(c *client) // before the load
	clients int
	every   time.Duration // the mean time between two calls of ask for a key
	ask     func(c *client)
	comes   time.Duration              // if not 0, a client begins after a random time of up to this
	stays   time.Duration              // if not 0, a client goes away after a random time of up to this
	lower   func(limits string) string // the limit after the event "change limit"

	// check replaces the oracle, for keys that it doesn't fit.
	check func(t *trial)
	// audit checks a key in the calm cluster at the end. By default, that is a Peek like any other.
	audit func(c *client)
}

// isResting reports whether the keys get calls only before and after a burst.
func (w *workload) isResting() bool { return w.clients == 0 && w.prepare != nil }

// everyAlgorithm returns a rule for each algorithm.
func everyAlgorithm(rate string) []string {
	return []string{rate, rate + " leaky", rate + " fixed", rate + " sliding", rate + " log"}
}

// yearly are limits to which no token returns during a simulation. No clock step crosses a boundary
// of the calendar.
var yearly = []string{"1000/year", "1000/year fixed", "1000/year sliding", "1000/year log", "1000/month calendar from 15"}

// everywhere is enough clients for most replicas of a small cluster.
const everywhere = 6

var workloads = []workload{
	{ // five times the limit
		name: "busy", limits: append(everyAlgorithm("3/second"), "8/second burst 2", "3/second; 20/year"), keys: 1,
		clients: 2, every: time.Second / 12, ask: takeOne,
	},
	{
		name: "popular", limits: []string{"5/second"}, keys: 2,
		clients: everywhere, every: time.Second / 20, ask: takeOne,
	},
	{ // half of the limit
		name: "calm", limits: append(everyAlgorithm("8/second"), "8/second; 10000/hour; penalty 5/minute"), keys: 1,
		clients: 2, every: time.Second / 4, ask: askForOne,
	},
	{
		name: "near the limit", limits: []string{"6/second", "6/second log"}, keys: 1,
		clients: 2, every: time.Second / 6, ask: takeOne,
	},
	{ // one request can cost more than a local share
		name: "costly", limits: []string{"1000/second", "20000/year fixed; policy deny", "4000/year"}, keys: 1, isCostly: true,
		clients: 2, every: time.Second / 4, ask: takeMany,
	},
	{
		name: "penalized", limits: []string{"2/second; penalty 4/year", "4/second; penalty 2/second"}, keys: 2,
		clients: 2, every: time.Second / 5, ask: takeOne,
	},
	{
		name: "queued", limits: []string{"3/second", "3/second leaky burst 6"}, keys: 1,
		clients: 4, every: time.Second / 8, ask: waitForOne,
	},
	{ // used up soon after the burst begins
		name: "quota", limits: []string{"6/year", "6/year fixed", "6/year sliding", "6/year log", "6/month calendar from 15", "6/year; policy deny"}, keys: 1,
		clients: 2, every: time.Second / 4, ask: takeOne,
	},
	{
		name: "daily", limits: []string{"4/day calendar", "40/day calendar"}, keys: 3, needs: midnight,
		clients: 2, every: time.Second / 4, ask: takeOne,
	},
	{ // the second rule refuses the retries, which must not cost the quota anything
		name: "several", limits: []string{"1000/year fixed"}, together: "3/year", keys: 4,
		clients: 2, every: time.Second / 6, ask: takeAll,
	},
	{
		name: "several rates", limits: []string{"1000/year"}, together: "2/second", keys: 2,
		clients: 2, every: time.Second / 5, ask: takeAll,
	},
	{
		name: "blocked", limits: []string{"5/year", "5/year; policy allow", "5/year; policy deny"}, keys: 2, prepare: block,
		clients: 2, every: time.Second / 3, ask: takeOne,
	},
	{ // each token must be charged once
		name: "counted", limits: yearly, keys: 1, prepare: use(20),
		clients: 2, every: time.Second / 5, ask: takeOne, audit: auditCalendar,
	},
	{ // no later charge hides what a fault has cost
		name: "passing by", limits: []string{"1000/year fixed", "10/second; 12/year fixed"}, keys: 12,
		clients: 1, every: time.Second / 2, ask: takeOne, stays: 6 * time.Second,
	},
	{
		name: "settled", limits: yearly, keys: 1, prepare: use(20),
		clients: 2, every: time.Second / 3, ask: reserve(2, 300*time.Millisecond),
	},
	{ // the reservations outlast a takeover
		name: "reserved", limits: []string{"10000/month calendar from 15"}, keys: 12, prepare: use(20),
		clients: 2, every: time.Second / 8, ask: reserve(4, 3*time.Second),
	},
	{
		name: "operated", limits: []string{"5/year"}, keys: 3,
		clients: 1, every: time.Second / 2, ask: blockAndReset,
	},
	{ // the first request of a key always passes
		name: "newcomers", limits: []string{"1/hour"}, keys: 1, needs: "flood", isAnyKey: true,
		clients: everywhere, every: time.Second / 50, ask: takeForNewKey, check: checkNewcomers,
	},
	{
		name: "slots", limits: []string{"2 concurrent"}, keys: 2,
		clients: 4, every: time.Second / 15, ask: runFor(400 * time.Millisecond), check: checkSlots, audit: auditSlots,
	},
	{ // they outlast a takeover
		name: "jobs", limits: []string{"1 concurrent"}, keys: 10,
		clients: 3, every: time.Second / 2, ask: runFor(5 * time.Second), check: checkSlots, audit: auditSlots,
	},

	// These keys get no calls during the burst, so they show exactly what is forgotten.
	{name: "used up", limits: []string{"10/year fixed"}, keys: 200, prepare: use(10)},
	{name: "billed", limits: []string{"10/month calendar from 15"}, keys: 20, prepare: use(5), audit: auditCalendar},
	{name: "banned", limits: []string{"5/year"}, keys: 40, prepare: block},
	{name: "bulky", limits: []string{"250/year log"}, keys: 2500, needs: smallReplica, prepare: use(240)}, // a long log takes much memory
	{
		name: "downgraded", limits: everyAlgorithm("200/hour"), keys: 1, needs: changeLimit, prepare: use(180),
		lower: func(limits string) string { return strings.Replace(limits, "200", "4", 1) },
		check: checkLowerLimit, audit: auditLowerLimit,
	},

	{
		name: "popular with slack", limits: []string{"5/second burst 12; slack 6", "12/year fixed; slack 6"}, keys: 1,
		clients: everywhere, every: time.Second / 20, ask: takeOne,
	},
	{ // "calm" with the slack on top of the burst
		name: "calm with slack", limits: []string{"8/second burst 16; slack 8"}, keys: 1,
		clients: 2, every: time.Second / 4, ask: askForOne,
	},
	{
		name: "blocked with slack", limits: []string{"100/year; slack 12"}, keys: 1, prepare: block,
		clients: 2 * everywhere, every: time.Second / 4, ask: takeInARow,
	},
	{
		name: "counted with slack", limits: []string{"1000/year; slack 12", "1000/year sliding; slack 12"}, keys: 1, prepare: use(20),
		clients: 3, every: time.Second / 5, ask: takeOne,
	},
	{
		name: "settled with slack", limits: []string{"1000/year fixed; slack 24"}, keys: 2, prepare: use(20),
		clients: 2, every: time.Second / 3, ask: reserve(2, 300*time.Millisecond),
	},

	{
		name: "leases", limits: []string{"3 concurrent", "100 concurrent"}, keys: 2, drawsAside: true,
		clients: 3, every: time.Second / 8, ask: holdLease, check: checkLeases, audit: auditSlots,
	},
	{ // no renewal hides a lost lease
		name: "leased", limits: []string{"2 concurrent"}, keys: 30, drawsAside: true,
		prepare: leaseForLong, check: checkLeases, audit: leaseForLong,
	},
	{ // a window may begin during a freeze
		name: "settled anew", limits: yearly, keys: 6, needs: paused, drawsAside: true, isCostly: true,
		clients: 1, every: time.Second / 15, ask: reserve(4, 10*time.Millisecond), comes: 5 * time.Second, stays: 6 * time.Second,
	},
}

// use returns a preparation that charges tokens.
func use(tokens int64) func(*client) { return func(c *client) { c.take(tokens) } }

// block blocks a key under a quota. To the checker, that is a charge of all tokens.
func block(c *client) {
	c.change("Block", c.key.limit().Capacity(), func(ctx context.Context) error {
		return c.requester.Block(ctx, c.key.rule, c.key.name, 24*time.Hour)
	})
}

func takeOne(c *client)  { c.take(1) }
func takeMany(c *client) { c.take(1 + c.Int64N(500)) }
func peek(c *client)     { c.decide(peekMethod, c.requester.Peek, 1) }

// takeInARow uses up a replica's allowance before any report is answered.
func takeInARow(c *client) {
	for range 100 {
		if !c.take(1).BySlack {
			return
		}
	}
}

// askForOne asks for one token, by one of the methods that can do that.
func askForOne(c *client) {
	takeAtMost := func(c *client) { c.decide("TakeAtMost", c.requester.TakeAtMost, 1) }
	[]func(*client){takeOne, takeAtMost, peek, waitForOne}[c.IntN(4)](c)
}

func waitForOne(c *client) {
	deadline := c.round.setup.pace(time.Second) + 2*c.timeout()
	c.do(call{method: waitMethod, cost: 1, tokens: 1, timeout: deadline + 2*c.timeout()}, func(ctx context.Context, made *call) {
		ctx, cancel := context.WithTimeout(ctx, deadline)
		defer cancel()
		made.Decision, made.err = c.requester.Wait(ctx, c.key.rule, c.key.name, 1)
		if errors.Is(made.err, context.DeadlineExceeded) && made.RetryAfter > 0 {
			made.err = nil // a denial: the turn would come too late
		}
		made.hurried = made.hurried || errors.Is(made.err, context.DeadlineExceeded)
		made.timeout += c.timeout() // after the client has hung up, the turn is given back
	})
}

// takeAll charges a key and its other key. It records a call for each.
func takeAll(c *client) {
	k, other := c.key, new(call)
	charges := []bucket.Charge{{Rule: k.rule, Key: k.name, Tokens: 1}, {Rule: k.other.rule, Key: k.other.name, Tokens: 1}}
	decisions := make(bucket.Decisions, len(charges))
	// It may peek at the keys, charge them one after the other, and refund.
	made := c.do(call{method: takeAllMethod, cost: 1, tokens: 1, timeout: 4 * c.timeout(), other: other}, func(ctx context.Context, made *call) {
		var all bucket.Decisions
		all, made.err = c.requester.TakeAll(ctx, charges)
		copy(decisions, all)
		made.Decision, made.refused = decisions[0], made.err != nil || !decisions.Allowed()
	})
	if made.requester == nil {
		return
	}
	made.refused = made.refused && !made.interrupted
	*other = *made
	other.Decision, other.other = decisions[1], made
	k.other.add(other)
}

// reserve returns a client that charges an estimate, and settles it after up to some time.
func reserve(estimate int64, longest time.Duration) func(*client) {
	return func(c *client) { takeAndSettle(c, estimate, c.upTo(longest)) }
}

func takeAndSettle(c *client, estimate int64, after time.Duration) {
	taken := c.take(estimate)
	if !taken.passed() {
		return
	}
	time.Sleep(after)
	cost := c.Int64N(estimate + 2)
	if c.key.limit().Algorithm == bucket.SlidingLog {
		cost = min(cost, estimate) // a log can't have a debt
	}
	c.do(call{method: settleMethod, tokens: cost - estimate, timeout: c.timeout(), settles: taken}, func(ctx context.Context, made *call) {
		made.Decision, made.err = c.requester.Settle(ctx, taken.Receipt, cost)
	})
}

// blockAndReset does what an operator does, and checks the effect.
func blockAndReset(c *client) {
	block(c)
	c.take(1)
	c.change(resetMethod, 0, func(ctx context.Context) error { return c.requester.Reset(ctx, c.key.rule, c.key.name) })
	time.Sleep(promise.DenialTTL + c.timeout())
	c.take(5)
}

// takeForNewKey asks for a key that nobody has used.
func takeForNewKey(c *client) {
	c.do(call{method: "Take of a new key", timeout: c.timeout()}, func(ctx context.Context, made *call) {
		made.Decision, made.err = c.requester.Take(ctx, c.key.rule, fmt.Sprint(c.Uint64()), 1)
	})
}

// runFor returns a client that runs requests of up to some length under a concurrency limit.
func runFor(longest time.Duration) func(*client) {
	return func(c *client) {
		// Jobs run on workers, if there are any.
		serving := filter(c.round.serving(), func(p *process) bool { return p.role == worker })
		if len(serving) > 0 && !slices.Contains(serving, c.requester) && c.IntN(4) == 0 {
			c.requester = serving[c.IntN(len(serving))]
		}
		made, release := acquire(c, []time.Duration{0, longest}[c.IntN(2)])
		defer release()
		if made.passed() {
			time.Sleep(c.upTo(longest))
			made.held = span{made.to, c.round.now()}
		}
	}
}

// acquire asks for a slot, and waits for it up to some time.
func acquire(c *client, wait time.Duration) (_ *call, release func()) {
	release = func() {}
	want := call{method: acquireMethod, cost: 1, timeout: wait + c.timeout()}
	if wait > 0 {
		want.method = "AcquireWait"
	}
	return c.do(want, func(ctx context.Context, made *call) {
		if wait == 0 {
			release, made.Decision, made.err = c.requester.Acquire(ctx, c.key.rule, c.key.name)
			return
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		release, _, made.err = c.requester.AcquireWait(ctx, c.key.rule, c.key.name)
		made.Allowed = made.err == nil
		if errors.Is(made.err, context.DeadlineExceeded) {
			made.err = nil // all slots stayed in use
		}
	}), release
}
