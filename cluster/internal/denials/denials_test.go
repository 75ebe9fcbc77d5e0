package denials

import (
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

const (
	ms    = clock.Instant(time.Millisecond)
	never = time.Duration(math.MaxInt64)
)

var (
	plain   = &limit.Rule{Parts: make([]limit.Part, 2), Encoded: "two limits"}
	penalty = &limit.Rule{Parts: make([]limit.Part, 2), Penalties: 1, Encoded: "a limit and a penalty"}
	request = store.Request{Rule: plain, Digest: store.Digest{Hi: 1, Lo: 2}, Tokens: 3}
)

// The owner denies a request that was sent at 10 ms, and the answer comes at 12 ms.
func TestHowLongADenialLasts(t *testing.T) {
	for _, tt := range []struct {
		name  string
		retry time.Duration // what the owner says
		now   clock.Instant
		ok    bool
		left  time.Duration // what the client hears
	}{
		{"at once", 100 * time.Millisecond, 12, true, 100 * time.Millisecond},
		{"later", 100 * time.Millisecond, 109, true, 3 * time.Millisecond},
		{"100 ms after the request", 100 * time.Millisecond, 110, false, 0},
		{"over before the answer", 2 * time.Millisecond, 12, false, 0},
		{"a longer time", time.Hour, 509, true, time.Hour - 497*time.Millisecond},
		{"longer than the cache may deny", time.Hour, 510, false, 0},
		{"never allowed", never, 509, true, never},
		{"never allowed, but asked again", never, 510, false, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var c Cache
			r := request
			denied := store.Verdict{Limit: 1, RetryAfter: tt.retry, ResetAfter: tt.retry}
			c.Hear(&r, &denied, 10*ms, 12*ms, 0)
			var v, want store.Verdict
			if tt.ok {
				want = store.Verdict{Limit: 1, RetryAfter: tt.left, ResetAfter: tt.left}
			}
			if ok := c.Repeat(&r, tt.now*ms, &v); ok != tt.ok || v != want {
				t.Errorf("%t %+v, want %t %+v", ok, v, tt.ok, want)
			}
		})
	}
}

// Only a request with the same key, rule and cost gets the same answer.
func TestWhichRequestsAreDenied(t *testing.T) {
	var c Cache
	c.Hear(&request, &store.Verdict{RetryAfter: time.Second}, ms, 2*ms, 0)
	for _, tt := range []struct {
		name   string
		change func(*store.Request)
		want   bool
	}{
		{"the same request", func(*store.Request) {}, true},
		{"Peek", func(r *store.Request) { r.Op = store.Peek }, true},
		{"an equal rule", func(r *store.Request) { r.Rule = &limit.Rule{Encoded: plain.Encoded} }, true},
		{"a rule with other numbers", func(r *store.Request) { r.Rule = penalty }, false},
		{"a lower cost", func(r *store.Request) { r.Tokens-- }, false},
		{"a higher cost", func(r *store.Request) { r.Tokens++ }, false},
		{"Settle", func(r *store.Request) { r.Op = store.Settle }, false},
		{"Reset", func(r *store.Request) { r.Op = store.Reset }, false},
		{"at most", func(r *store.Request) { r.AtMost = true }, false},
		{"a request that can wait", func(r *store.Request) { r.MaxWait = 1 }, false},
		{"another key", func(r *store.Request) { r.Digest.Lo = 7 }, false},
		{"another key in the same place", func(r *store.Request) { r.Digest.Lo += sets }, false},
	} {
		r := request
		tt.change(&r)
		if got := c.Repeat(&r, 3*ms, new(store.Verdict)); got != tt.want {
			t.Errorf("%s: denied is %t", tt.name, got)
		}
	}
}

func TestWhichAnswersAreKept(t *testing.T) {
	for _, tt := range []struct {
		name string
		rule *limit.Rule
		op   store.Op
		v    store.Verdict
		want bool
	}{
		{"a denial", plain, store.Take, store.Verdict{Limit: 1}, true},
		{"a denied Peek", plain, store.Peek, store.Verdict{}, true},
		{"allowed", plain, store.Take, store.Verdict{Allowed: true}, false},
		{"without the owner", plain, store.Take, store.Verdict{Degraded: true}, false},
		{"tokens are left, which others may take", plain, store.Take, store.Verdict{Remaining: 2}, false},
		{"a refund", plain, store.Settle, store.Verdict{}, false},
		{"a denial that a penalty counts", penalty, store.Take, store.Verdict{Limit: 0}, false},
		{"a denial by a penalty", penalty, store.Take, store.Verdict{Limit: 1}, true},
		{"a penalty that only a Take would begin", penalty, store.Peek, store.Verdict{Limit: 1}, false},
	} {
		var c Cache
		r := request
		r.Rule, r.Op, tt.v.RetryAfter = tt.rule, tt.op, time.Second
		c.Hear(&r, &tt.v, ms, 2*ms, 0)
		r.Op = store.Take
		if got := c.Repeat(&r, 3*ms, new(store.Verdict)); got != tt.want {
			t.Errorf("%s: kept is %t", tt.name, got)
		}
	}
}

// hearChange tells the cache about a change that has left the key some tokens.
func hearChange(c *Cache, r store.Request, op store.Op, now clock.Instant) {
	r.Op = op
	c.HearChange(&r, &store.Verdict{Allowed: true, Remaining: 1}, now, now, 0)
}

func TestDenialDuringAHigherCostIsOnlyRecalled(t *testing.T) {
	var c Cache
	hearChange(&c, request, store.Settle, 2*ms)
	c.Hear(&request, &store.Verdict{RetryAfter: time.Hour}, ms, 3*ms, 0)
	var v store.Verdict
	if repeated, recalled := c.Repeat(&request, 4*ms, &v), c.Recall(&request, 4*ms, &v); repeated || !recalled {
		t.Errorf("repeated is %t, and recalled is %t", repeated, recalled)
	}
}

func TestLateAnswerToABlockDoesntUndoAReset(t *testing.T) {
	var c Cache
	hearChange(&c, request, store.Reset, 2*ms)
	block := store.Request{Rule: plain, Digest: request.Digest, Op: store.Block, BlockFor: time.Hour}
	c.HearChange(&block, &store.Verdict{Allowed: true, Remaining: 1}, ms, 3*ms, 0)
	if c.Recall(&request, 4*ms, new(store.Verdict)) {
		t.Error("denied after the reset")
	}
}

// After any changes, Recall denies nothing that the owner would allow. Right after a Settle it knows a block, and
// a used-up key if the algorithm lets it tell.
func TestRecallAfterRandomChanges(t *testing.T) {
	for kind, knowsUsedUp := range map[limit.Kind]bool{
		limit.TokenBucket: true, limit.LeakyBucket: true, limit.FixedWindow: true, limit.SlidingWindow: false, limit.SlidingLog: false,
	} {
		for seed := range uint64(40) {
			rng := rand.New(rand.NewPCG(seed, 0))
			rule := randomRule(t, rng, kind, 1+int(seed%2))
			var c Cache
			owner, now := store.New(store.Config{MaxBytes: 1 << 20}), ms
			check := func(mustKnow bool) {
				var truth store.Verdict
				r := store.Request{Rule: rule, Digest: request.Digest, Op: store.Peek, Tokens: 1}
				owner.DecideCopy(&r, now, &truth)
				mustKnow = mustKnow && (knowsUsedUp || truth.Reason == store.ByBlock)
				isDenied := c.Recall(&r, now, new(store.Verdict))
				if isDenied && truth.Allowed || mustKnow && isDenied == truth.Allowed {
					t.Fatalf("kind %d, seed %d, after %v: denied is %t, and the owner says %+v", kind, seed, time.Duration(now), isDenied, truth)
				}
			}
			for range 200 {
				var v store.Verdict
				r := randomChange(rng, rule)
				owner.DecideCopy(&r, now, &v)
				c.HearChange(&r, &v, now, now, 0)
				check(r.Op == store.Settle)
				for range 1 + rng.IntN(8) {
					now += ms + clock.Instant(rng.Int64N(int64(20*time.Minute)))
					check(false)
				}
			}
		}
	}
}

// The owner gets some changes at once, and its answers arrive in any order. Then Recall denies nothing that the owner
// would allow. It still knows a block, a used-up key and a denied cost, if no refund has ended them.
func TestRecallAfterParallelChanges(t *testing.T) {
	for _, kind := range []limit.Kind{limit.TokenBucket, limit.LeakyBucket, limit.FixedWindow, limit.SlidingWindow, limit.SlidingLog} {
		for seed := range uint64(200) {
			rng := rand.New(rand.NewPCG(seed, 0))
			rule := randomRule(t, rng, kind, 1+int(seed%2))
			knowsLimit := len(rule.Parts) == 1 && kind != limit.SlidingWindow && kind != limit.SlidingLog
			var c Cache
			owner, now := store.New(store.Config{MaxBytes: 1 << 20}), ms
			peek := func(tokens int64) (r store.Request, truth store.Verdict, isDenied bool) {
				r = store.Request{Rule: rule, Digest: request.Digest, Op: store.Peek, Tokens: tokens}
				owner.DecideCopy(&r, now, &truth)
				return r, truth, c.Recall(&r, now, new(store.Verdict))
			}
			for range 50 {
				cost := 1 + rng.Int64N(rule.Parts[0].Spec.Burst-rule.Parts[0].Kept)
				r, before, _ := peek(cost)
				c.Hear(&r, &before, now, now, 0)
				now++
				changes := make([]store.Request, 1+rng.IntN(3))
				verdicts, areRefunds := make([]store.Verdict, len(changes)), true
				for i := range changes {
					changes[i] = randomChange(rng, rule)
					owner.DecideCopy(&changes[i], now, &verdicts[i])
					areRefunds = areRefunds && changes[i].Op == store.Settle && changes[i].GivesBack()
				}
				for _, i := range rng.Perm(len(changes)) {
					c.HearChange(&changes[i], &verdicts[i], now, now, 0)
				}
				_, after, isDenied := peek(cost)
				lasts := areRefunds && !before.Allowed && !after.Allowed && after.Reason == before.Reason
				// Of parallel refunds, one that leaves no token tells only about a cost of 1.
				isOverlooked := len(changes) > 1 && verdicts[0].Remaining <= rule.Parts[0].Kept && after.Remaining > rule.Parts[0].Kept
				mustKnow := lasts && (after.Reason == store.ByBlock || knowsLimit && !isOverlooked)
				if mustKnow && !isDenied {
					t.Fatalf("kind %d, seed %d: %d tokens aren't denied after %+v, and the owner says %+v", kind, seed, cost, verdicts, after)
				}
				for range 1 + rng.IntN(4) {
					for tokens := range int64(12) {
						if _, truth, isDenied := peek(tokens); isDenied && truth.Allowed {
							t.Fatalf("kind %d, seed %d: %d tokens are denied, and the owner says %+v", kind, seed, tokens, truth)
						}
					}
					now += ms + clock.Instant(rng.Int64N(int64(20*time.Minute)))
				}
			}
		}
	}
}

// A key of 10 tokens is charged, denied some costs, and refunded 2 tokens.
func TestWhichCostOutlastsARefund(t *testing.T) {
	rule, err := limit.NewRule([]limit.Part{{ID: 1, Spec: limit.Spec{Kind: limit.TokenBucket, Count: 10, Per: int64(10 * time.Hour), Burst: 10}}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name         string
		used         int64
		denied       []int64
		lowestDenied int64 // after two hours, or 0 if the cache has no entry
	}{
		{"one cost", 10, []int64{8}, 5},
		{"a lower cost later", 10, []int64{8, 1}, 5},
		{"no token is left", 12, []int64{8}, 3},
		{"the refund is enough", 10, []int64{2}, 0},
		{"more than the burst, which no admission would end", 10, []int64{11}, 0},
	} {
		var c Cache
		var v store.Verdict
		owner := store.New(store.Config{MaxBytes: 1 << 20})
		ask := func(op store.Op, tokens, earlier int64) *store.Request {
			r := &store.Request{Rule: rule, Digest: request.Digest, Op: op, Tokens: tokens, Receipt: limit.Receipt{Tokens: earlier}}
			owner.DecideCopy(r, ms, &v)
			return r
		}
		ask(store.Settle, tt.used, 0)
		for _, cost := range tt.denied {
			c.Hear(ask(store.Take, cost, 0), &v, ms, ms, 0)
		}
		c.HearChange(ask(store.Settle, 0, 2), &v, ms, ms, 0)
		if c.Has(request.Digest) != (tt.lowestDenied > 0) {
			t.Errorf("%s: known is %t", tt.name, c.Has(request.Digest))
		}
		for cost := int64(1); cost <= 10 && tt.lowestDenied > 0; cost++ {
			r := store.Request{Rule: rule, Digest: request.Digest, Tokens: cost}
			if isDenied := c.Recall(&r, ms+clock.Instant(2*time.Hour), &v); isDenied != (cost >= tt.lowestDenied) {
				t.Errorf("%s: for a cost of %d, denied is %t", tt.name, cost, isDenied)
			}
		}
	}
}

// randomRule returns a rule with one or two limits of a kind. Some have a low priority.
func randomRule(t *testing.T, rng *rand.Rand, kind limit.Kind, limits int) *limit.Rule {
	keptPercent := []int64{0, 0, 40}[rng.IntN(3)]
	part := func(id uint64, per time.Duration) limit.Part {
		count := 1 + rng.Int64N(10)
		spec := limit.Spec{Kind: kind, Count: count, Per: int64(per), Burst: count}
		switch kind {
		case limit.TokenBucket, limit.LeakyBucket:
			spec.Burst = 1 + rng.Int64N(10)
		case limit.FixedWindow:
			spec.Aligned = rng.IntN(2) == 0
			if rng.IntN(3) == 0 {
				spec.Aligned, spec.Calendar, spec.Per = false, true, int64(24*time.Hour)
			}
		}
		return limit.Part{ID: id, Spec: spec, Kept: spec.Burst * keptPercent / 100}
	}
	rule, err := limit.NewRule([]limit.Part{part(1, time.Hour), part(2, 3*time.Hour)}[:limits], 0)
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

func randomChange(rng *rand.Rand, rule *limit.Rule) store.Request {
	r := store.Request{Rule: rule, Digest: request.Digest}
	switch rng.IntN(8) {
	case 0:
		r.Op = store.Reset
	case 1:
		r.Op, r.BlockFor = store.Block, time.Duration(rng.IntN(3))*time.Hour
	default:
		r.Op, r.Tokens, r.Receipt.Tokens = store.Settle, rng.Int64N(20), rng.Int64N(12)
	}
	return r
}

// After a reset, only denials of later requests count, also if the answer to an earlier request
// comes last.
func TestForget(t *testing.T) {
	var c Cache
	denied := func() bool { return c.Repeat(&request, 5*ms, new(store.Verdict)) }
	c.Hear(&request, &store.Verdict{RetryAfter: time.Second}, ms, 2*ms, 0)
	hearChange(&c, request, store.Reset, 3*ms)
	if denied() {
		t.Error("denied after the reset")
	}
	c.Hear(&request, &store.Verdict{RetryAfter: time.Second}, 2*ms, 4*ms, 0)
	if denied() {
		t.Error("denied by the answer to an earlier request")
	}
	c.Hear(&request, &store.Verdict{RetryAfter: time.Second}, 4*ms, 5*ms, 0)
	if !denied() {
		t.Error("the denial of a later request is ignored")
	}
}

// Recall denies exactly as long as the owner would, if it can tell, and never longer.
func TestRecall(t *testing.T) {
	const hour = int64(time.Hour)
	for kind, knowsCheaper := range map[limit.Kind]bool{limit.TokenBucket: true, limit.FixedWindow: true, limit.SlidingWindow: false, limit.SlidingLog: false} {
		rule, err := limit.NewRule([]limit.Part{{ID: 1, Spec: limit.Spec{Kind: kind, Count: 10, Per: 10 * hour, Burst: 10}}}, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, used := range []int64{7, 10} {
			var c Cache
			owner := store.New(store.Config{MaxBytes: 1 << 20})
			ask := func(op store.Op, tokens int64, now clock.Instant) (r store.Request, v store.Verdict) {
				r = store.Request{Rule: rule, Digest: request.Digest, Op: op, Tokens: tokens}
				owner.DecideCopy(&r, now, &v)
				return r, v
			}
			for _, tokens := range []int64{used, 5, 11} { // the last can never pass, and tells nothing
				r, v := ask(store.Take, tokens, 1)
				c.Hear(&r, &v, 1, 1, 0)
			}
			hearChange(&c, request, store.Settle, 1)
			for now := clock.Instant(2); now < clock.Instant(20*hour); now += clock.Instant(hour / 2) {
				for tokens := int64(1); tokens <= 10; tokens++ {
					r, truth := ask(store.Peek, tokens, now)
					isDenied := c.Recall(&r, now, new(store.Verdict))
					mustKnow := tokens == 5 || tokens < 5 && knowsCheaper
					if isDenied && truth.Allowed || mustKnow && isDenied == truth.Allowed {
						t.Fatalf("kind %d, %d used, %d tokens after %v: denied is %t, and the owner says %+v", kind, used, tokens, time.Duration(now), isDenied, truth)
					}
				}
			}
		}
	}
}

// A full set drops its oldest denial, and a refund of one key leaves the others alone.
func TestKeysOfOneSet(t *testing.T) {
	var c Cache
	key := func(i int) *store.Request {
		r := request
		r.Digest.Lo += uint64(i) * sets
		return &r
	}
	for i := range setSize + 1 {
		c.Hear(key(i), &store.Verdict{RetryAfter: time.Hour}, clock.Instant(i+1), clock.Instant(i+1), 0)
	}
	hearChange(&c, *key(3), store.Reset, ms)
	for i := range setSize + 1 {
		if isKnown := c.Recall(key(i), 2*ms, new(store.Verdict)); isKnown != (i != 0 && i != 3) {
			t.Errorf("key %d: known is %t", i, isKnown)
		}
	}
}

// Random keys of one set are reset, before and after a request is sent. Its denial never counts if its own key was
// reset meanwhile. Otherwise it does, unless more keys were reset meanwhile than a set has room for.
func TestRefundsWhileADenialIsUnderWay(t *testing.T) {
	block := store.Request{Rule: plain, Digest: request.Digest, Op: store.Block, BlockFor: time.Hour}
	for name, hear := range map[string]func(c *Cache, asked, answered clock.Instant){
		"a denial": func(c *Cache, asked, answered clock.Instant) {
			c.Hear(&request, &store.Verdict{RetryAfter: time.Hour}, asked, answered, 0)
		},
		"a block": func(c *Cache, asked, answered clock.Instant) {
			c.HearChange(&block, &store.Verdict{Allowed: true, Remaining: 1}, asked, answered, 0)
		},
	} {
		for seed := range uint64(500) {
			var c Cache
			rng, now := rand.New(rand.NewPCG(seed, 0)), ms
			resetSome := func() (keys map[store.Digest]bool) {
				keys = map[store.Digest]bool{}
				for range rng.IntN(3 * setSize) {
					r := request
					r.Digest.Lo += rng.Uint64N(2*setSize) * sets
					keys[r.Digest] = true
					hearChange(&c, r, store.Reset, now)
					now++
				}
				return keys
			}
			resetSome()
			asked := now
			meanwhile := resetSome()
			hear(&c, asked, now)
			isKnown, isOver := c.Recall(&request, now, new(store.Verdict)), meanwhile[request.Digest]
			mustKnow := !isOver && len(meanwhile) <= setSize
			if isKnown && isOver || mustKnow && !isKnown {
				t.Fatalf("%s, seed %d: known is %t after the resets of %v", name, seed, isKnown, meanwhile)
			}
		}
	}
}

// A reader sees one verdict, and never parts of two.
func TestConcurrentUse(t *testing.T) {
	var c Cache
	add := func(n int64) {
		c.Hear(&request, &store.Verdict{ResetAfter: time.Duration(n), RetryAfter: time.Second + time.Duration(n)}, 1, 2, 0)
	}
	add(1)
	var writers sync.WaitGroup
	defer writers.Wait()
	for range 2 {
		writers.Go(func() {
			for i := range int64(10_000) {
				add(i % 100)
			}
		})
	}
	for range 10_000 {
		var v store.Verdict
		if !c.Repeat(&request, 2, &v) || v.RetryAfter != time.Second+v.ResetAfter {
			t.Fatalf("%+v", v)
		}
	}
}

func BenchmarkRepeat(b *testing.B) {
	run := func(name string, c *Cache) {
		b.Run(name, func(b *testing.B) {
			r, v := request, store.Verdict{}
			for b.Loop() {
				r.Digest.Lo += 0x9e3779b97f4a7c15
				c.Repeat(&r, 3, &v)
			}
		})
	}
	run("nothing is denied", new(Cache))
	full := new(Cache)
	for i := range uint64(sets * setSize) {
		r := request
		r.Digest.Lo = i
		full.Hear(&r, &store.Verdict{RetryAfter: time.Second}, 1, 2, 0)
	}
	run("other keys are denied", full)
}
