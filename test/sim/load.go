package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// changeTimeout is the time that Settle, Refund, Reset and Block may take.
const changeTimeout = time.Second

// key is a key of the load, with all calls for it.
type key struct {
	workload *workload
	index    int // in round.keys
	limits   string
	rule     *bucket.Rule
	name     string

	other *key // that TakeAll charges with this one

	mu    sync.Mutex
	calls []*call // in the order of their return
}

func (k *key) limit() bucket.Limit { return k.rule.Limits()[0] }
func (k *key) isSlot() bool        { return k.limit().Algorithm == bucket.Concurrent }
func (k *key) isSaved() bool       { return k.limit().Per >= time.Minute }

// add records a call that has returned.
func (k *key) add(c *call) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c.key, c.index = k, len(k.calls)
	k.calls = append(k.calls, c)
}

// checksum tells whether two runs had the same calls.
func (k *key) checksum() uint64 { return xxhash.Sum64String(fmt.Sprint(k.name, k.calls)) }

// The methods that the checker must know by name.
const (
	takeMethod    = "Take"
	takeAllMethod = "TakeAll"
	peekMethod    = "Peek"
	waitMethod    = "Wait"
	settleMethod  = "Settle"
	resetMethod   = "Reset"
	acquireMethod = "Acquire"
)

// call is a call of a method of Node.
type call struct {
	method  string
	cost    int64         // the tokens that the call asks for; 0 if it asks for no decision
	tokens  int64         // that it charges if it is allowed. A refund has a negative number
	timeout time.Duration // how long it may take
	settles *call         // of Settle: the earlier call
	lease   *call         // of RenewLease and ReleaseLease: the call that took the lease
	ttl     time.Duration // of AcquireLease
	other   *call         // of TakeAll: the same call, for its other key

	key       *key
	index     int // in key.calls
	requester *process
	span
	decided     span // the owner's decision lies in this time; for a request that has waited, its turn
	hurried     bool // the client has hung up early, or would have
	interrupted bool // the requester has ended or been paused meanwhile, so nobody saw the result
	refused     bool // the request wasn't served, whatever Decision says about this key
	bucket.Decision
	err error

	held span // of a slot: the request ran
}

func (c *call) hasAnswer() bool { return c.err == nil && !c.interrupted }
func (c *call) passed() bool    { return c.hasAnswer() && c.Allowed && !c.refused }
func (c *call) isRefused() bool { return c.refused || c.hasAnswer() && !c.Allowed }

// isExact reports whether the call has an answer of the owner.
func (c *call) isExact() bool { return c.hasAnswer() && !c.Degraded && !c.BySlack }

// hasHadTurn reports whether the owner has admitted a call of Wait.
func (c *call) hasHadTurn() bool { return c.method == waitMethod && c.isExact() && c.passed() }

// isAtLeaver reports whether the requester's Close was about to end. Then the failure policy decides,
// and nobody reports that.
func (c *call) isAtLeaver() bool { return c.requester.disconnected <= c.to }

func (c *call) String() string {
	return fmt.Sprintf("%s of %d at %s %v (allowed %t, reason %v, remaining %d, retry after %v, degraded %t, by slack %t, hurried %t, error %v)",
		c.method, c.cost, nameOf(c.requester.number), c.span, c.Allowed, c.Reason, c.Remaining, c.RetryAfter, c.Degraded, c.BySlack, c.hurried, c.err)
}

// randomFor returns the source of a workload's keys and clients.
func (r *round) randomFor(w *workload) *rand.Rand {
	if w.drawsAside {
		return r.sideRandom
	}
	return r.random
}

// newKeys returns the keys of all workloads that fit the burst.
func (r *round) newKeys(burst Burst) (keys []*key) {
	rules := map[[2]string]*bucket.Rule{}
	add := func(w *workload, index int, limits string) *key {
		limits = strings.ReplaceAll(limits, "/second", fmt.Sprint("/", r.setup.pace(time.Second)))
		text := [2]string{fmt.Sprintf("%s %d.%d", w.name, r.number, index), limits}
		if rules[text] == nil {
			rules[text] = bucket.MustRule(text[0], limits)
		}
		rule := rules[text]
		name := fmt.Sprintf("%06x", r.randomFor(w).IntN(1<<24)<<12|len(keys))
		keys = append(keys, &key{workload: w, index: len(keys), limits: limits, rule: rule, name: name})
		r.keyBytes += bytesOf(rule)
		return keys[len(keys)-1]
	}
	for i := range workloads {
		w := &workloads[i]
		if w.needs != "" && !burst.has(w.needs) {
			continue
		}
		for index, limits := range w.limits {
			for n := range w.keys {
				k := add(w, index, limits)
				if w.together == "" {
					continue
				}
				k.other = add(&workload{name: w.name}, len(w.limits)+index, w.together)
				if n%2 == 0 {
					k.other.name = k.name // as for a quota and the limit of a route
				}
			}
		}
	}
	return keys
}

// prepareKeys brings the keys into their first state, and waits for the copies and the snapshots.
func (r *round) prepareKeys() {
	serving := r.serving()
	for _, k := range r.keys {
		if k.workload.prepare != nil {
			k.workload.prepare(&client{round: r, key: k, requester: k.ownerAmong(serving)})
		}
	}
	time.Sleep(2 * r.copyTime())
	if r.setup.Disks != "" {
		time.Sleep(promise.MaxSaveDelay)
	}
}

// ownerAmong returns the owner of the key, whose calls need no messages.
func (k *key) ownerAmong(processes []*process) *process {
	owner := processes[0].Locate(k.rule, k.name).Assigned
	return processes[max(0, slices.IndexFunc(processes, func(p *process) bool { return p.Name() == owner }))]
}

// startLoad starts the clients of all keys.
func (r *round) startLoad() (stop func()) {
	var stopped atomic.Bool
	var clients sync.WaitGroup
	for _, k := range r.keys {
		for range k.workload.clients {
			c := &client{round: r, key: k, Rand: rand.New(rand.NewPCG(r.randomFor(k.workload).Uint64(), 0))}
			clients.Go(func() { c.run(&stopped) })
		}
	}
	return func() {
		stopped.Store(true)
		clients.Wait()
	}
}

// client makes calls for one key, one after the other.
type client struct {
	*rand.Rand
	round     *round
	key       *key
	requester *process
}

// run mostly stays with one replica, like a client with an open connection.
func (c *client) run(stopped *atomic.Bool) {
	w := c.key.workload
	interval := c.round.setup.pace(w.every * time.Duration(w.clients))
	begin, end := c.round.now(), forever
	if w.comes > 0 {
		begin += c.upTo(c.round.setup.pace(w.comes))
	}
	if w.stays > 0 {
		end = begin + c.upTo(c.round.setup.pace(w.stays))
	}
	for {
		time.Sleep(c.upTo(interval) + interval/2)
		if stopped.Load() || c.round.now() > end {
			return
		}
		if c.round.now() < begin {
			continue
		}
		// A client that isn't drained sticks to a replica that is closing.
		serves, _ := c.requesterState()
		if movesOn := serves && c.IntN(20) == 0 && c.requester.Ready(); movesOn || !serves {
			serving := c.round.serving()
			if len(serving) == 0 {
				continue
			}
			c.requester = serving[c.IntN(len(serving))]
		}
		w.ask(c)
	}
}

func (c *client) upTo(d time.Duration) time.Duration { return time.Duration(c.Int64N(int64(d))) }

// requesterState reports whether the requester receives requests, and how often it has been interrupted.
func (c *client) requesterState() (serves bool, interruptions int) {
	if c.requester == nil {
		return false, 0
	}
	c.round.change(func() {
		serves, interruptions = c.round.takesRequests(c.requester), c.requester.pauses
		if c.requester.state == ended {
			interruptions++
		}
	})
	return serves, interruptions
}

// do makes a call and records it. method fills in the result. If the requester no longer serves, do
// makes no call, and returns one that didn't pass.
func (c *client) do(want call, method func(ctx context.Context, made *call)) *call {
	serves, interruptions := c.requesterState()
	if !serves {
		return &call{interrupted: true}
	}
	made := &want
	ctx := context.Background()
	mayHangUp := made.cost > 0 && c.Rand != nil && c.round.setup.Hurried
	if mayHangUp && c.IntN(10) == 0 {
		made.hurried = true
		after := c.upTo([]time.Duration{2 * RoundTrip, made.timeout}[c.IntN(2)])
		if made.method != takeAllMethod { // once it has begun to charge, it has to finish
			made.timeout = after
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer time.AfterFunc(after, cancel).Stop()
		defer cancel()
	}
	pprof.SetGoroutineLabels(c.requester.labels) // for the goroutines that the call starts
	made.requester, made.from = c.requester, c.round.now()
	method(ctx, made)
	made.to = c.round.now()
	pprof.SetGoroutineLabels(context.Background())

	made.decided = made.span
	if made.method == waitMethod {
		made.decided.from = max(made.from, made.to-2*c.timeout()) // the answer comes, and the block is checked
	}
	_, now := c.requesterState()
	isEndedByClose := errors.Is(made.err, bucket.ErrClosed) && c.round.isClosing(c.requester)
	made.interrupted = now != interruptions || isEndedByClose
	c.key.add(made)
	return made
}

func (c *client) timeout() time.Duration { return c.round.setup.timeout() }

// decide calls Take, or another method with its signature.
func (c *client) decide(name string, method func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error), cost int64) *call {
	want := call{method: name, cost: cost, tokens: cost, timeout: c.timeout()}
	if name == peekMethod {
		want.tokens = 0
	}
	return c.do(want, func(ctx context.Context, made *call) {
		made.Decision, made.err = method(ctx, c.key.rule, c.key.name, cost)
	})
}

func (c *client) take(cost int64) *call { return c.decide(takeMethod, c.requester.Take, cost) }

// change makes a call that returns no decision.
func (c *client) change(name string, tokens int64, method func(ctx context.Context) error) *call {
	return c.do(call{method: name, tokens: tokens, timeout: max(changeTimeout, c.timeout())}, func(ctx context.Context, made *call) {
		made.Allowed, made.err = true, method(ctx)
	})
}

// hasHungUp reports whether the client's context has ended before the answer.
func (c *call) hasHungUp() bool {
	return c.hurried && (errors.Is(c.err, context.Canceled) || errors.Is(c.err, context.DeadlineExceeded))
}
