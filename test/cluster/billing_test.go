package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// billingError has the tokens that keys were overcharged and undercharged.
type billingError struct{ over, under int64 }

// billingBudget bounds the error of the keys that reserve and settle, and of those that only take.
type billingBudget struct{ reserving, taking billingError }

// A crash costs its last 0.1 s: for each kind of key, that is 5 requests in the whole cluster.
var crashBudget = billingBudget{billingError{5 * reservation, 5 * reservation}, billingError{0, 5 * maxCost}}

// mergeBudget is for the stories with a merge, in thousands of tokens; about 650 are served. A key
// that reserves gets the larger count, which may be one that lacks refunds. Most others get the sum
// after a split, and Take alone is never overcharged.
func mergeBudget(over, under, underByTaking int64) billingBudget {
	return billingBudget{billingError{1000 * over, 1000 * under}, billingError{0, 1000 * underByTaking}}
}

// billingStories happen under load. A story without a budget must be exact.
var billingStories = map[string]struct {
	happen   func(*billing)
	budget   billingBudget
	hasDisk  bool
	isCommon bool // runs for every change, with 3 replicas
}{
	"deploy": {isCommon: true, happen: func(b *billing) {
		for _, old := range slices.Clone(b.Replicas[:2]) {
			b.Join()
			b.drain(old)
			b.Leave(old)
		}
	}},
	"restart of all": {hasDisk: true, happen: func(b *billing) { b.restartAll(0) }},
	"kill":           {isCommon: true, budget: crashBudget, happen: func(b *billing) { b.end(b.Kill) }},
	"power loss":     {budget: crashBudget, happen: func(b *billing) { b.end(b.Crash) }},

	// The former holders bring back the counts from before the move. These lack the charges and the
	// refunds of the next 3 s, so the reservations that were open then stay charged.
	"broken release": {budget: mergeBudget(140, 70, 35), happen: func(b *billing) {
		release := b.Start(2)
		time.Sleep(3 * time.Second)
		for _, r := range release {
			b.processOf(r).isDead.Store(true)
			b.Kill(r)
		}
	}},

	"freeze of 0.3 s": {happen: func(b *billing) { b.freeze(b.Replicas[0], 300*time.Millisecond) }},
	"freeze of 2 s":   {happen: func(b *billing) { b.freeze(b.Replicas[0], 2*time.Second) }},
	"freeze of 20 s":  {isCommon: true, happen: func(b *billing) { b.freeze(b.Replicas[0], 20*time.Second) }},
	"six freezes": {happen: func(b *billing) {
		for i := range 6 {
			b.freeze(b.Replicas[i%len(b.Replicas)], 3*time.Second)
			time.Sleep(500 * time.Millisecond)
		}
	}},
	// A charge by slack has no ID of its own. If it waits at a starved standby, its refund can come
	// first, and a key with less usage than the reservation loses the rest.
	"all starved": {isCommon: true, budget: billingBudget{reserving: billingError{over: 4 * reservation}}, happen: (*billing).starveAll},
	"delay and freeze": {happen: func(b *billing) {
		b.Replicas[0].Host.SetDelay(260 * time.Millisecond)
		time.Sleep(5 * time.Second)
		b.freeze(b.Replicas[0], 6*time.Second)
	}},

	"split":           {budget: mergeBudget(230, 250, 70), happen: func(b *billing) { b.split(2, 20*time.Second) }},
	"three-way split": {budget: mergeBudget(230, 350, 120), happen: func(b *billing) { b.split(3, 20*time.Second) }},
	// The cost depends on how many of the short splits gossip notices, so it varies widely: with 6
	// replicas from 41 to 93 for reservations, and from 14 to 49 for Take. The budgets are a third more.
	"flapping split": {budget: mergeBudget(1000, 120, 65), happen: func(b *billing) {
		for range 4 {
			b.split(2, 3*time.Second)
			b.Net.HealAll()
			time.Sleep(2 * time.Second)
		}
	}},
	"crash in a split": {budget: mergeBudget(220, 320, 170), happen: func(b *billing) {
		b.split(2, 10*time.Second)
		b.end(b.Kill)
		time.Sleep(10 * time.Second)
	}},
	"late volume": {budget: mergeBudget(0, 170, 170), hasDisk: true, happen: func(b *billing) { b.restartAll(20 * time.Second) }},
}

// After a fault, the usage of a quota is what the service has taken and settled, within the budget.
// With -v, the test prints the errors.
func TestBillingBudgets(t *testing.T) {
	sim.Long(t)
	for name, story := range billingStories {
		for _, replicas := range []int{2, 3, 6} {
			t.Run(fmt.Sprint(name, "/", replicas), func(t *testing.T) {
				if !story.isCommon || replicas != 3 {
					size.Nightly(t)
				}
				sim.Run(t, func(s *sim.Cluster) {
					b := newBilling(s, replicas, story.hasDisk)
					b.serveDuring(func() {
						time.Sleep(longestCall)
						story.happen(b)
						s.Calm()
						s.SettleWithin(time.Minute, s.Replicas...)
					})
					time.Sleep(5 * time.Second)
					b.check("reserving", b.reserving, story.budget.reserving)
					b.check("taking", b.taking, story.budget.taking)
				})
			})
		}
	}
}

const (
	reservation, maxCost = 4000, 1000
	longestCall          = 6 * time.Second
	billingInterval      = 20 * time.Millisecond // between two requests for each kind of key
)

// billing is a service with quotas that no key reaches.
type billing struct {
	*sim.Cluster
	disk              *mount
	reserving, taking []*account
	processes         sync.Map // a *process for each *sim.Replica
}

type account struct {
	loadRequest
	served atomic.Int64 // with the open reservations
}

// process is the part of the service at one replica.
type process struct {
	isFrozen, isDead atomic.Bool
	calls            atomic.Int64
}

func newBilling(s *sim.Cluster, replicas int, hasDisk bool) *billing {
	b := &billing{Cluster: s, disk: &mount{disk: newDisk()}}
	if hasDisk {
		s.Start(replicas, saved(b.disk))
	} else {
		s.Start(replicas)
	}
	s.Settle()
	for i, more := range []string{"", "; 100000000/minute", "; slack 50000"} {
		rule := bucket.MustRule(fmt.Sprint("quota ", i), "1000000000/month calendar from 15"+more)
		for _, key := range keysOf(36) {
			b.reserving = append(b.reserving, &account{loadRequest: loadRequest{rule, "reserving " + key}})
			b.taking = append(b.taking, &account{loadRequest: loadRequest{rule, "taking " + key}})
		}
	}
	return b
}

func (b *billing) processOf(r *sim.Replica) *process {
	p, _ := b.processes.LoadOrStore(r, new(process))
	return p.(*process)
}

// serveDuring sends requests while a story happens, and waits until they have ended.
func (b *billing) serveDuring(story func()) {
	var calls sync.WaitGroup
	var hasEnded atomic.Bool
	defer calls.Wait()
	defer hasEnded.Store(true)
	calls.Go(func() {
		random := rand.New(rand.NewPCG(1, 2))
		for ; !hasEnded.Load(); time.Sleep(billingInterval) {
			running := b.running()
			if len(running) == 0 {
				continue
			}
			r, i := running[random.IntN(len(running))], random.IntN(len(b.taking))
			cost, length := 1+random.Int64N(maxCost), time.Duration(random.Int64N(int64(longestCall)))
			calls.Go(func() { b.call(r, b.taking[i], cost, cost, 0) })
			calls.Go(func() { b.call(r, b.reserving[i], reservation, cost, length) })
		}
	})
	story()
}

// call takes an estimate, and settles the cost after some time, unless the process has died.
func (b *billing) call(r *sim.Replica, a *account, estimate, cost int64, length time.Duration) {
	p := b.processOf(r)
	p.calls.Add(1)
	defer p.calls.Add(-1)
	d := r.MustTake(a.rule, a.key, estimate)
	if !d.Allowed {
		return
	}
	a.served.Add(estimate)
	if !b.work(r, length) || cost == estimate {
		return
	}
	if _, err := r.Settle(b.Context(), d.Receipt, cost); err != nil {
		b.Error(err)
	}
	a.served.Add(cost - estimate)
}

// work sleeps while a replica works on a request, and reports whether its process still runs then.
func (b *billing) work(r *sim.Replica, length time.Duration) bool {
	p := b.processOf(r)
	time.Sleep(length)
	for p.isFrozen.Load() {
		time.Sleep(billingInterval)
	}
	return !p.isDead.Load()
}

// running returns the replicas that get requests.
func (b *billing) running() []*sim.Replica {
	return slices.DeleteFunc(b.Ready(), func(r *sim.Replica) bool { return b.processOf(r).isFrozen.Load() })
}

func (b *billing) check(kind string, accounts []*account, budget billingError) {
	var got billingError
	var served int64
	for _, a := range accounts {
		u, err := b.Any().Usage(b.Context(), a.rule, a.key)
		setup.Must(b, err)
		excess := u.Limits[0].Used - a.served.Load()
		got.over += max(0, excess)
		got.under += max(0, -excess)
		served += a.served.Load()
	}
	b.Logf("%s: %s: %+v of %d tokens", b.Name(), kind, got, served)
	if got.over > budget.over || got.under > budget.under {
		b.Errorf("%s: billing error = %+v, want at most %+v", kind, got, budget)
	}
}

// drain waits until a replica has no requests.
func (b *billing) drain(r *sim.Replica) {
	b.Remove(r)
	time.Sleep(billingInterval)
	for b.processOf(r).calls.Load() > 0 {
		time.Sleep(billingInterval)
	}
}

func (b *billing) end(how func(*sim.Replica)) {
	b.processOf(b.Replicas[0]).isDead.Store(true)
	how(b.Replicas[0])
}

func (b *billing) freeze(r *sim.Replica, length time.Duration) {
	b.processOf(r).isFrozen.Store(true)
	r.Pause()
	time.Sleep(length)
	r.Resume()
	b.processOf(r).isFrozen.Store(false)
}

// starveAll lets each replica run for only about a fifth of the time.
func (b *billing) starveAll() {
	var replicas sync.WaitGroup
	end := time.Now().Add(20 * time.Second)
	for i, r := range b.Replicas {
		replicas.Go(func() {
			for random := rand.New(rand.NewPCG(uint64(i), 0)); time.Now().Before(end); {
				b.freeze(r, time.Duration(100+random.IntN(1400))*time.Millisecond)
				time.Sleep(200 * time.Millisecond)
			}
		})
	}
	replicas.Wait()
}

// split deals the replicas out to some sides, and waits. It doesn't heal the network.
func (b *billing) split(sides int, length time.Duration) {
	for i, r := range b.Replicas {
		for j, other := range b.Replicas[:i] {
			if i%sides != j%sides {
				b.Net.Cut(r.Host, other.Host)
			}
		}
	}
	time.Sleep(length)
}

// restartAll replaces all replicas. The new ones get their disk after a delay.
func (b *billing) restartAll(delay time.Duration) {
	old := slices.Clone(b.Replicas)
	var draining sync.WaitGroup
	for _, r := range old {
		draining.Go(func() { b.drain(r) })
	}
	draining.Wait()
	time.Sleep(time.Second)
	b.LeaveAtOnce(old)
	b.disk.gone.Store(delay > 0)
	b.StartAnew(len(old), saved(b.disk))
	time.Sleep(delay)
	b.disk.gone.Store(false)
	time.Sleep(maxSaveDelay)
}
