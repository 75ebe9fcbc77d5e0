package ownership

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/partition"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/transport"
)

// group is a group of replicas in one process. Calls take the time delay, and some connections
// break. The tests run in a bubble of testing/synctest.
type group struct {
	t       *testing.T
	began   time.Time
	running sync.WaitGroup

	mu     sync.Mutex
	all    []*member                                // in the order of their start, also those that have ended
	cut    map[[2]replica.Incarnation]clock.Instant // the time since which a link is cut
	delay  time.Duration
	loss   float64
	random *rand.Rand
	calls  atomic.Int64 // between replicas
	scans  atomic.Int64 // calls of silentSince
}

type member struct {
	*Ownership
	name    string
	answers transport.AnswerCache
	counter uint64 // of request ids; an owner remembers the last 2048 answers to each requester
	leaving bool
	gone    clock.Instant // the time of its end; 0 if it lives
	stop    context.CancelFunc
}

func (m *member) status(i int) partition.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table.Status(i)
}

// noSlots are the Slots of a replica without running requests.
type noSlots struct{}

func (noSlots) Append(b []byte, _ int) []byte          { return b }
func (noSlots) InCensus(int) bool                      { return false }
func (noSlots) StartCensus(int, []replica.Incarnation) {}
func (noSlots) Merge(int, []byte) error                { return nil }

// newGroup starts replicas with the names "a", "b" and so on.
func newGroup(t *testing.T, size int) *group {
	g := &group{t: t, began: time.Now(), cut: map[[2]replica.Incarnation]clock.Instant{}, delay: time.Millisecond, random: rand.New(rand.NewPCG(1, 2))}
	for i := range size {
		g.join(string(rune('a' + i)))
	}
	t.Cleanup(func() {
		for _, m := range g.all {
			m.stop()
		}
		g.running.Wait()
	})
	g.settle()
	return g
}

func (g *group) now() clock.Instant { return clock.Instant(time.Since(g.began)) + 1 }

func (g *group) join(name string) *member {
	m := g.start(name)
	g.spread()
	return m
}

// start starts a replica that has no view yet.
func (g *group) start(name string) *member {
	m := &member{name: name}
	m.Ownership = New(Config{
		Self: replica.Incarnation(len(g.all) + 1), Store: store.New(store.Config{TrackChanges: true}), Answers: &m.answers, Slots: noSlots{}, CheckInvariants: true,
		Call: func(ctx context.Context, to replica.Incarnation, kind uint8, b []byte, timeout time.Duration) ([]byte, error) {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return g.call(ctx, m, to, kind, b)
		},
		HasStayedMember: func() bool { return false },
		IsCutOff:        func(replica.Incarnation) bool { return true },
		SilentSince:     func(to replica.Incarnation) clock.Instant { return g.silentSince(m.Self, to) },
		Now:             g.now, Go: func(_ string, f func()) { g.running.Go(f) }, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(context.Background())
	m.stop = cancel
	g.mu.Lock()
	g.all = append(g.all, m)
	g.mu.Unlock()
	g.running.Go(func() { m.Run(ctx) })
	return m
}

// leave hands over the partitions of m.
func (g *group) leave(m *member) {
	m.leaving = true
	g.spread()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second) // as in Close
	defer cancel()
	if err := m.HandOver(ctx); err != nil {
		g.t.Errorf("%s: HandOver() = %v, want nil", m.name, err)
	}
	g.crash(m)
	g.spread()
}

// crash ends m. The others notice it with the next spread.
func (g *group) crash(m *member) {
	m.stop()
	g.mu.Lock()
	m.gone = g.now()
	g.mu.Unlock()
}

// spread gives each replica a view of all replicas.
func (g *group) spread() {
	living := g.living()
	v := viewOf(living...)
	for _, m := range living {
		v.Leaving = m.leaving
		m.SetView(v)
	}
}

func (g *group) living() []*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.all), func(m *member) bool { return m.gone != 0 })
}

// viewOf returns the view of a replica that sees the given members.
func viewOf(members ...*member) replica.View {
	v := replica.View{Assigned: make([]replica.Incarnation, ring.Partitions), Standby: func(int) replica.Incarnation { return 0 }}
	byName := map[string]replica.Incarnation{}
	var names []string
	hash := fnv.New64()
	for _, m := range members {
		v.Members = append(v.Members, m.Self)
		fmt.Fprint(hash, m.Self, " ")
		if !m.leaving {
			byName[m.name] = m.Self
			names, v.Staying = append(names, m.name), append(v.Staying, m.Self)
		}
	}
	v.Hash = hash.Sum64()
	if len(names) == 0 {
		return v
	}
	table, err := new(ring.Builder).Build(names, nil)
	if err != nil {
		panic(err)
	}
	for p := range v.Assigned {
		v.Assigned[p] = byName[table.Owner(p)]
	}
	v.Standby = func(p int) replica.Incarnation { return byName[table.Standby(p)] }
	return v
}

func (g *group) find(id replica.Incarnation) *member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all[id-1]
}

var errBroken = errors.New("the connection is broken")

// call delivers a call. TCP repeats what is lost on a cut link. If the connection breaks, the
// caller gets an error, and the call may have been handled.
func (g *group) call(ctx context.Context, from *member, to replica.Incarnation, kind uint8, b []byte) ([]byte, error) {
	g.calls.Add(1)
	g.mu.Lock()
	target, delay := g.all[to-1], g.delay
	breaksBefore, breaksAfter := g.random.Float64() < g.loss, g.random.Float64() < g.loss
	g.mu.Unlock()
	idle.Sleep(ctx, delay)
	for g.isCut(from, target) && ctx.Err() == nil {
		idle.Sleep(ctx, 10*time.Millisecond)
	}
	if breaksBefore || ctx.Err() != nil {
		return nil, errBroken
	}
	answer, err := target.HandleCall(ctx, from.Self, kind, b)
	idle.Sleep(ctx, delay)
	if breaksAfter || ctx.Err() != nil {
		return nil, errBroken
	}
	return answer, err
}

func (g *group) isCut(from, to *member) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return from.gone != 0 || to.gone != 0 || g.cut[[2]replica.Incarnation{from.Self, to.Self}] != 0
}

func (g *group) silentSince(from, to replica.Incarnation) clock.Instant {
	g.scans.Add(1)
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.all[to-1].gone, g.cut[[2]replica.Incarnation{from, to}])
}

func (g *group) setFaults(delay time.Duration, loss float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.delay, g.loss = delay, loss
}

// any returns a living replica.
func (g *group) any(random *rand.Rand) *member {
	living := g.living()
	return living[random.IntN(len(living))]
}

// block lets calls from one replica to another fail. SilentSince doesn't notice.
func (g *group) block(from, to *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cut[[2]replica.Incarnation{from.Self, to.Self}] = math.MaxInt64
}

func (g *group) setCut(a, b *member, cut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var since clock.Instant
	if cut {
		since = g.now()
	}
	g.cut[[2]replica.Incarnation{a.Self, b.Self}], g.cut[[2]replica.Incarnation{b.Self, a.Self}] = since, since
}

// settle waits until each partition is where the ring wants it, and a standby has a copy.
func (g *group) settle() {
	g.t.Helper()
	for range 200 {
		time.Sleep(100 * time.Millisecond)
		if g.unsettled() == "" {
			return
		}
	}
	g.t.Fatalf("the cluster didn't settle: %v", g.unsettled())
}

func (g *group) unsettled() (problem string) {
	living := g.living()
	for _, m := range living {
		v := m.View()
		for i := range ring.Partitions {
			s := m.status(i)
			isOwner := s.Role == partition.Owner
			switch hasStandby := isOwner && v.Assigned[i] == m.Self && v.Standby(i) != 0; {
			case s.Role == partition.Sending, s.Role == partition.Uncertain, isOwner != (v.Assigned[i] == m.Self):
				problem = fmt.Sprintf("partition %d is in the role %v at %s, assigned to %d", i, s.Role, m.name, v.Assigned[i])
			case !isOwner && s.Standby != 0:
				problem = fmt.Sprintf("%s sends copies of partition %d, but isn't the owner", m.name, i)
			case hasStandby && !s.IsCopied:
				problem = fmt.Sprintf("partition %d of %s has no standby", i, m.name)
			case hasStandby && !g.find(s.Standby).HasCopy(i):
				problem = fmt.Sprintf("the standby of partition %d of %s has no copy", i, m.name)
			}
		}
	}
	return problem
}

// ruleOf makes a rule with one limit for each Spec.
func ruleOf(specs ...limit.Spec) *limit.Rule {
	var parts []limit.Part
	for i, s := range specs {
		parts = append(parts, limit.Part{ID: uint64(i + 1), Spec: s})
	}
	r, err := limit.NewRule(parts, 0)
	if err != nil {
		panic(err)
	}
	return r
}

var digestKey = store.Key{1, 2, 3}

func digestOf(key string) store.Digest { return digestKey.Digest(&[2]uint64{}, key) }

// owner returns the owner of a key.
func (g *group) owner(key string) *member {
	for _, m := range g.living() {
		if m.Store.Owns(digestOf(key).Partition()) {
			return m
		}
	}
	g.t.Fatalf("no replica owns %q", key)
	return nil
}

// ask has a request of requester decided by the owner, as package cluster does. The result is
// false if no owner is found within the time.
func (g *group) ask(requester *member, r *store.Request, v *store.Verdict) bool {
	partition := r.Digest.Partition()
	for end := g.now().Add(10 * time.Second); g.now() < end; time.Sleep(time.Millisecond) {
		if living := g.living(); !slices.Contains(living, requester) { // has left meanwhile
			requester = living[0]
		}
		arrival := requester.PartitionArrived()
		if requester.Store.Decide(r, g.now(), v) {
			return true
		}
		owner := requester.Owner(partition)
		switch {
		case owner == 0:
		case owner == requester.Self:
			idle.WaitAtMost(context.Background(), arrival, 10*time.Millisecond)
		case g.silentSince(requester.Self, owner) != 0: // until the next view
		case g.find(owner).Store.Decide(r, g.now(), v):
			return true
		default:
			requester.Redirect(partition, g.find(owner).Owner(partition))
		}
	}
	return false
}

// admit has a request of one token admitted by the owner, the standby or the requester itself. Some
// answers are lost.
func (g *group) admit(random *rand.Rand, requester *member, rule *limit.Rule, key string) {
	r := store.Request{Rule: rule, Digest: digestOf(key), Tokens: 1}
	partition, id := r.Digest.Partition(), g.nextID(requester)
	decide := func(m *member) bool {
		if g.silentSince(requester.Self, m.Self) != 0 {
			return false
		}
		var v store.Verdict
		if _, known := m.answers.Find(id); known {
			return true
		}
		if !m.Store.Decide(&r, g.now(), &v) && (m.Self != requester.Standby(partition) || !m.DecideByCopy(&r, id, g.now(), &v)) {
			return false
		}
		m.answers.Remember(id, partition, 1, &v, g.now())
		return m == requester || random.IntN(10) > 0
	}
	for _, to := range []replica.Incarnation{requester.Owner(partition), requester.Standby(partition)} {
		if to != 0 && decide(g.find(to)) {
			return
		}
	}
	requester.RecordCharge(&r, id, r.Tokens, g.now())
}

// take charges tokens to a key through the given replica, and reports whether the request was
// allowed.
func (g *group) take(requester *member, rule *limit.Rule, key string, tokens int64) bool {
	g.t.Helper()
	var v store.Verdict
	if !g.ask(requester, &store.Request{Rule: rule, Digest: digestOf(key), Tokens: tokens}, &v) {
		g.t.Fatalf("no owner decides %q: %s", key, g.describe(digestOf(key).Partition()))
	}
	return v.Allowed
}

// do has an operation done by the owner.
func (g *group) do(requester *member, rule *limit.Rule, key string, op store.Op, tokens int64) {
	g.t.Helper()
	var v store.Verdict
	r := store.Request{Rule: rule, Digest: digestOf(key), Op: op, Receipt: limit.Receipt{Tokens: tokens}}
	if !g.ask(requester, &r, &v) {
		g.t.Fatalf("no owner decides %q: %s", key, g.describe(digestOf(key).Partition()))
	}
}

// left returns the tokens that the owner has for a key.
func (g *group) left(rule *limit.Rule, key string) int64 {
	g.t.Helper()
	var v store.Verdict
	if !g.ask(g.living()[0], &store.Request{Rule: rule, Digest: digestOf(key), Op: store.Peek}, &v) {
		g.t.Fatalf("no owner decides %q: %s", key, g.describe(digestOf(key).Partition()))
	}
	return v.Remaining
}

// describe returns the state of a partition at each replica.
func (g *group) describe(i int) (text string) {
	for _, m := range g.living() {
		v := m.View()
		text += fmt.Sprintf("\n%s: %+v, leaving %v, owner %d, assigned %d, standby %d, members %v",
			m.name, m.status(i), m.leaving, m.Owner(i), v.Assigned[i], v.Standby(i), v.Members)
	}
	return text
}
