package stress_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

const (
	minReplicas, maxReplicas = 3, 5
	callersOfEachKind        = 12
	callersOfEachRefundedKey = 2

	// starvationDelay is the least scheduling delay that excuses a failed Close. From this delay on, a
	// node stretches its timeouts of a second, but Close still has only 10 s.
	starvationDelay = 100 * time.Millisecond
)

// load is a cluster, and the goroutines that call it.
type load struct {
	t     *testing.T
	start func(seeds []string) *cluster.Node
	*watchdog
	keys keys
	// rest is how long callers sleep between their calls while a replica starts or ends. That takes
	// seconds, which would be millions of calls in simulated time.
	rest time.Duration
	// starvedAt is when the first Close began that failed for lack of CPU, or zero. Such a Close costs
	// as much as a crash, so later counts have no bound.
	starvedAt time.Time

	calls    atomic.Int64               // that have returned
	replicas atomic.Pointer[[]*replica] // that receive calls
	isMoving atomic.Bool                // replicas join and leave
	resting  atomic.Bool
}

func newLoad(t *testing.T, start func(seeds []string) *cluster.Node, w *watchdog) *load {
	l := &load{t: t, start: start, watchdog: w, keys: newKeys()}
	l.replicas.Store(new([]*replica))
	return l
}

// run makes at least the given number of calls: half of them in a steady cluster, and the others
// while replicas join and leave.
func (l *load) run(total int64) {
	for range minReplicas {
		l.join()
	}
	await(l.t, "an owner for each key", l.isSteady)

	ctx, stop := context.WithCancel(l.t.Context())
	var callers sync.WaitGroup
	for _, call := range []func(*replica){l.takeExactly, l.reserveAndSettle, l.takeThroughFrontends, l.holdSlot, l.holdSlot, l.waitForSlot, l.holdLease, l.abandonLease, l.callAnything, l.callAnything} {
		for range callersOfEachKind {
			callers.Go(func() { l.repeat(ctx, call) })
		}
	}
	for _, k := range l.keys.refunded {
		for range callersOfEachRefundedKey {
			callers.Go(func() { l.repeat(ctx, func(r *replica) { l.takeAndRefund(r, k) }) })
		}
	}
	l.awaitCalls(total / 2)
	steadyUntil := time.Now()
	l.isMoving.Store(true)
	for changes := int64(1); changes <= 4 || l.calls.Load() < total; changes++ {
		l.watch(l.changeMembers)
		l.awaitCalls(min(total, l.calls.Load()+total/40))
	}
	stop()
	callers.Wait()

	l.watch(l.checkAllIsFree)
	if l.starvedAt.IsZero() {
		l.watch(l.checkQuotas)
	} else {
		l.keys.forgetSince(l.starvedAt)
	}
	l.keys.judge(l.t, steadyUntil)
	var closing sync.WaitGroup
	for _, r := range *l.replicas.Load() {
		closing.Go(func() { _ = r.Close() }) // nobody is left to take the partitions
	}
	l.watch(closing.Wait)
	l.t.Logf("%d calls", l.calls.Load())
}

// repeat makes calls on random replicas until ctx ends. Its pauses are multiples of the simulated
// network's latency, so that calls and messages coincide.
func (l *load) repeat(ctx context.Context, call func(*replica)) {
	for ctx.Err() == nil {
		l.watch(func() { call(pick(*l.replicas.Load())) })
		l.calls.Add(1)
		pause()
		if l.resting.Load() {
			time.Sleep(l.rest)
		}
	}
}

func pause() { time.Sleep(time.Duration(rand.N(4)) * sim.Latency) }

func pick[T any](list []T) T { return list[rand.N(len(list))] }

// awaitCalls waits until n calls have returned. The watchdog ends a wait that is hopeless.
func (l *load) awaitCalls(n int64) {
	for l.calls.Load() < n {
		time.Sleep(time.Millisecond)
	}
}

// changeMembers lets one replica join or leave.
func (l *load) changeMembers() {
	l.resting.Store(true)
	defer l.resting.Store(false)
	replicas := *l.replicas.Load()
	if len(replicas) == minReplicas || len(replicas) < maxReplicas && rand.N(2) == 0 {
		l.join()
		return
	}
	leaver := pick(replicas)
	l.close(leaver) // it gets calls until Close has returned, and some even later
	l.replicas.Store(new(slices.DeleteFunc(slices.Clone(replicas), func(r *replica) bool { return r == leaver })))
}

// close lets a replica leave. That must succeed, unless the process is starved meanwhile.
func (l *load) close(r *replica) {
	began := time.Now()
	var err error
	delay := schedulingDelayDuring(func() { err = r.Close() })
	switch {
	case err == nil:
	case delay < starvationDelay || !errors.Is(err, context.DeadlineExceeded):
		l.t.Errorf("Close() = %v with a scheduling delay of %v, want nil", err, delay)
	case l.starvedAt.IsZero():
		l.t.Logf("Close() = %v with a scheduling delay of %v, so later counts have no bound", err, delay)
		l.starvedAt = began
	}
}

// schedulingDelayDuring calls f, and returns the longest time by which a goroutine woke too late
// meanwhile. In simulated time that is 0.
func schedulingDelayDuring(f func()) (longest time.Duration) {
	const interval = 10 * time.Millisecond
	var hasReturned atomic.Bool
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for !hasReturned.Load() {
			began := time.Now()
			time.Sleep(interval)
			longest = max(longest, time.Since(began)-interval)
		}
	})
	f()
	hasReturned.Store(true)
	sampler.Wait()
	return longest
}

func (l *load) join() {
	replicas := *l.replicas.Load()
	var seeds []string
	for _, r := range replicas {
		seeds = append(seeds, r.Status().Address)
	}
	node := l.start(seeds)
	await(l.t, "the readiness of a new replica", node.Ready)
	l.replicas.Store(new(append(slices.Clone(replicas), l.newReplica(node))))
}

// isSteady reports whether all replicas know each other, and each partition is with its assigned
// owner.
func (l *load) isSteady() bool {
	replicas := *l.replicas.Load()
	for _, r := range replicas {
		status := r.Status()
		isMoving := func(p cluster.Partition) bool { return p.Owner != p.Assigned }
		if len(status.Members) != len(replicas) || slices.ContainsFunc(status.Partitions(), isMoving) {
			return false
		}
	}
	return true
}

// checkAllIsFree waits until every token is back, and every slot can be taken.
func (l *load) checkAllIsFree() {
	ctx, r := l.t.Context(), pick(*l.replicas.Load())
	for _, k := range slices.Concat(l.keys.exact, l.keys.refunded, l.keys.unjudged) {
		await(l.t, "a full bucket under "+k.rule.String(), func() bool {
			usage, err := r.Usage(ctx, k.rule, k.name)
			return err == nil && usage.BlockedFor == 0 && usage.Limits[0].Used == 0
		})
	}
	for _, k := range append(l.keys.slots, l.keys.lapsing) {
		await(l.t, "every slot of "+k.rule.String(), func() bool {
			release, d, err := r.Acquire(ctx, k.rule, k.name)
			defer release()
			return err == nil && d.Allowed && d.Remaining == k.limit-1
		})
	}
}
