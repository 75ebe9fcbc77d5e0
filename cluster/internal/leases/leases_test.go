package leases

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	rate        = 20_000 // tokens a second, and the burst
	tokenTime   = int64(time.Second) / rate
	millisecond = int64(time.Millisecond)
)

func perSecond(t *testing.T, count int64) *limit.Rule {
	rule, err := limit.NewRule([]limit.Part{{Spec: limit.Spec{Count: count, Per: int64(time.Second), Burst: count}}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

// world has an owner and some askers. An exact bucket follows all admitted tokens, and checks both bounds.
type world struct {
	*testing.T
	random         *rand.Rand
	rule           *limit.Rule
	owner          *store.Store
	askers         []Table
	delay          int64 // the longest time of a message
	now            int64
	events         []event
	full           int64 // when the exact bucket is full
	leased, denied int
}

type event struct {
	time int64
	do   func()
}

func newWorld(t *testing.T, seed uint64, askers int) *world {
	w := &world{T: t, random: rand.New(rand.NewPCG(seed, 0)), rule: perSecond(t, rate), owner: store.New(store.Config{}), askers: make([]Table, askers), now: 1}
	w.owner.Own(0, 0)
	return w
}

func (w *world) request(tokens int64) *store.Request {
	return &store.Request{Rule: w.rule, Digest: store.Digest{Hi: 1, Lo: 1}, Tokens: tokens}
}

func (w *world) send(do func()) {
	e := event{w.now + w.random.Int64N(w.delay+1), do}
	i, _ := slices.BinarySearchFunc(w.events, e, func(a, b event) int { return int(a.time - b.time) })
	w.events = slices.Insert(w.events, i, e)
}

func (w *world) sleep(d int64) {
	end := w.now + d
	for len(w.events) > 0 && w.events[0].time <= end {
		e := w.events[0]
		w.now, w.events = e.time, w.events[1:]
		e.do()
	}
	w.now = end
}

func (w *world) ask(tokens int64) {
	asker, r, v, asked := &w.askers[w.random.IntN(len(w.askers))], w.request(tokens), new(store.Verdict), w.now
	if asker.Decide(r, asked, v) {
		w.leased++
		w.check(r, v)
		return
	}
	w.send(func() {
		w.owner.Decide(r, w.now, v)
		w.check(r, v)
		if r.Lease {
			w.send(func() { asker.Add(r, v, asked) })
		}
	})
}

func (w *world) check(r *store.Request, v *store.Verdict) {
	full := max(w.full, w.now) + r.Tokens*tokenTime
	switch left := rate - float64(full-w.now)/float64(tokenTime); {
	case v.Allowed && left < 0:
		w.Fatalf("%v tokens over the limit", -left)
	case v.Allowed:
		w.full = full
	case left > rate/100:
		w.Fatalf("denied, although %v tokens would remain", left)
	default:
		w.denied++
	}
}

// load asks for a percentage of the rate, and returns the number of requests.
func (w *world) load(percent, tokens, d int64) (requests int) {
	for end := w.now + d; w.now < end; requests++ {
		w.ask(tokens)
		w.sleep(w.random.Int64N(2 * tokens * tokenTime * 100 / percent))
	}
	return requests
}

// The worst case: while askers have leases, a caller at the owner takes all that is left.
func TestBothBounds(t *testing.T) {
	leased, denied := 0, 0
	for seed := range uint64(60) {
		w := newWorld(t, seed, 1+int(seed%5))
		w.delay = []int64{0, millisecond / 4, 3 * millisecond, 12 * millisecond}[seed%4]
		for range 5 {
			w.load(20+w.random.Int64N(90), 1+w.random.Int64N(3), 100*millisecond+w.random.Int64N(100*millisecond))
			w.sleep(w.random.Int64N(12 * millisecond))
			r, v := w.request(rate), new(store.Verdict)
			r.AtMost = true
			w.owner.Decide(r, w.now, v)
			r.Tokens = v.Charged
			w.check(r, v)
			w.load(2000, 1, 2*millisecond)
			w.sleep(900*millisecond + w.random.Int64N(200*millisecond))
		}
		leased, denied = leased+w.leased, denied+w.denied
	}
	if leased < 10_000 || denied < 10_000 {
		t.Errorf("%d requests had a lease and %d were denied: too few for a test", leased, denied)
	}
}

func TestMostRequestsBelowTheLimitNeedNoMessage(t *testing.T) {
	for _, c := range []struct{ askers, load, local int }{{1, 10, 85}, {2, 50, 90}, {3, 95, 50}, {9, 70, 50}} {
		w := newWorld(t, 1, c.askers)
		w.delay = millisecond / 4
		requests := w.load(int64(c.load), 1, 2000*millisecond)
		if local := 100 * w.leased / requests; local < c.local || w.denied > 0 {
			t.Errorf("%+v: %d %% without a message, %d denied", c, local, w.denied)
		}
	}
}

func TestNoLease(t *testing.T) {
	for name, load := range map[string]func(*world){
		"500 requests a second": func(w *world) { w.load(10, 4, 1000*millisecond) },
		"above the limit":       func(w *world) { w.load(200, 1, 300*millisecond) },
		"a low limit":           func(w *world) { w.rule = perSecond(t, 4000); w.load(10, 1, 300*millisecond) },
		"short bursts": func(w *world) {
			for range 5 {
				w.load(50, 1, 40*millisecond)
				w.sleep(100 * millisecond)
			}
		},
	} {
		w := newWorld(t, 1, 1)
		if load(w); w.leased > 0 {
			t.Errorf("%s: %d requests had a lease", name, w.leased)
		}
	}
}

func TestALeaseAdmitsOnlyItsOwnRequests(t *testing.T) {
	for name, change := range map[string]func(*Table, *store.Request){
		"":             func(*Table, *store.Request) {},
		"another key":  func(_ *Table, r *store.Request) { r.Digest.Hi++ },
		"another rule": func(_ *Table, r *store.Request) { r.Rule = perSecond(t, 2*rate) },
		"peek":         func(_ *Table, r *store.Request) { r.Op = store.Peek },
		"too large":    func(_ *Table, r *store.Request) { r.Tokens = rate / 50 },
		"removed":      func(table *Table, r *store.Request) { table.Remove(r.Digest) },
	} {
		w := newWorld(t, 1, 1)
		w.load(50, 1, 53*millisecond)
		r := w.request(1)
		change(&w.askers[0], r)
		if admitted := w.askers[0].Decide(r, w.now, new(store.Verdict)); admitted != (name == "") {
			t.Errorf("%q: admitted: %t", name, admitted)
		}
	}
}

func TestRemoveEndsALeaseOnTheWay(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.load(50, 1, 49*millisecond)
	w.sleep(2 * millisecond)
	w.ask(1)
	w.askers[0].Remove(w.request(1).Digest)
	w.sleep(1)
	if w.ask(1); w.leased > 0 {
		t.Error("the lease admits a request")
	}
}

// The owner can't tell a lease from other charges, so a refund or a reset may free tokens that are still lent.
func TestRefundsAndResetsLeaveTheLeasesOfOthers(t *testing.T) {
	for op, most := range map[store.Op]int64{store.Peek: 0, store.Settle: 30, store.Reset: rate / 100} {
		w := newWorld(t, 1, 1)
		w.load(50, 1, 53*millisecond)
		change, rest, v := w.request(0), w.request(rate), new(store.Verdict)
		change.Op, change.Receipt.Tokens, rest.AtMost = op, 30, true
		w.owner.Decide(change, w.now, v)
		w.owner.Decide(rest, w.now, v)
		over := v.Charged - rate
		for w.askers[0].Decide(w.request(1), w.now, v) {
			over++
		}
		if over > most || over < most/2-5 {
			t.Errorf("operation %d: %d tokens over the limit, want nearly %d", op, over, most)
		}
	}
}

func TestARequestAsksAgainAfterAnAnswerWithoutALease(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.load(50, 1, 49*millisecond)
	w.sleep(2 * millisecond)
	for range 2 {
		asker, first, second, v := &w.askers[0], w.request(1), w.request(1), &store.Verdict{Allowed: true}
		if asker.Decide(first, w.now, v) || asker.Decide(second, w.now, v) || !first.Lease || second.Lease {
			t.Fatalf("both requests must go to the owner, and only the first may ask for a lease: %+v, %+v", first, second)
		}
		asker.Add(first, v, w.now)
	}
}

// After a panic no Add follows.
func TestARequestAsksAgainAfterATermWithoutAnAnswer(t *testing.T) {
	w := newWorld(t, 1, 1)
	w.load(50, 1, 49*millisecond)
	w.sleep(2 * millisecond)
	lost := w.request(1)
	w.askers[0].Decide(lost, w.now, new(store.Verdict))
	if w.load(50, 1, 20*millisecond); !lost.Lease || w.leased == 0 {
		t.Errorf("%d requests had a lease after %+v", w.leased, lost)
	}
}
