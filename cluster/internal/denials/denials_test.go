package denials

import (
	"math"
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
		left  time.Duration // what the client is told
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
			c.Observe(&r, &denied, 10*ms, 12*ms, 0)
			var v, want store.Verdict
			if tt.ok {
				want = store.Verdict{Limit: 1, RetryAfter: tt.left, ResetAfter: tt.left}
			}
			if ok := c.Lookup(&r, tt.now*ms, &v); ok != tt.ok || v != want {
				t.Errorf("Lookup() = %t, %+v; want %t, %+v", ok, v, tt.ok, want)
			}
		})
	}
}

// Only a request with the same key, rule and cost gets the same answer.
func TestWhichRequestsAreDenied(t *testing.T) {
	var c Cache
	c.Observe(&request, &store.Verdict{RetryAfter: time.Second}, ms, 2*ms, 0)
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
		{"a request that can wait long enough", func(r *store.Request) { r.MaxWait = time.Second }, false},
		{"a request that can't", func(r *store.Request) { r.MaxWait = time.Second / 2 }, true},
		{"another key", func(r *store.Request) { r.Digest.Lo = 7 }, false},
		{"another key in the same set", func(r *store.Request) { r.Digest.Lo += setCount }, false},
	} {
		r := request
		tt.change(&r)
		if got := c.Lookup(&r, 3*ms, new(store.Verdict)); got != tt.want {
			t.Errorf("Lookup(%s) = %t, want %t", tt.name, got, tt.want)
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
		{"too few tokens are left", plain, store.Take, store.Verdict{Remaining: 2}, true},
		{"a refund", plain, store.Settle, store.Verdict{}, false},
		{"a denial that a penalty counts", penalty, store.Take, store.Verdict{Limit: 0}, false},
		{"a denial by a penalty", penalty, store.Take, store.Verdict{Limit: 1}, true},
		{"a penalty that only a Take would begin", penalty, store.Peek, store.Verdict{Limit: 1}, false},
	} {
		var c Cache
		r := request
		r.Rule, r.Op, tt.v.RetryAfter = tt.rule, tt.op, time.Second
		c.Observe(&r, &tt.v, ms, 2*ms, 0)
		r.Op = store.Take
		if got := c.Lookup(&r, 3*ms, new(store.Verdict)); got != tt.want {
			t.Errorf("%s: Lookup() = %t, want %t", tt.name, got, tt.want)
		}
	}
}

// The denial comes at 3 ms.
func TestWhichAdmissionsEndADenial(t *testing.T) {
	for _, tt := range []struct {
		name              string
		asked             clock.Instant
		tokens, remaining int64
		ends              bool
	}{
		{"a later request", 4 * ms, 1, 0, true},
		{"a request that was in flight", 2 * ms, 1, 0, false},
		{"a peek that finds tokens", 4 * ms, 0, 5, true},
		{"a peek that finds none", 4 * ms, 0, 0, false},
	} {
		var c Cache
		r := request
		c.Observe(&r, &store.Verdict{RetryAfter: time.Hour}, ms, 3*ms, 0)
		r.Tokens = tt.tokens
		c.Observe(&r, &store.Verdict{Allowed: true, Remaining: tt.remaining}, tt.asked, 5*ms, 0)
		if c.Has(r.Digest) == tt.ends {
			t.Errorf("after %s: Has() = %t, want %t", tt.name, tt.ends, !tt.ends)
		}
	}
}

func observeChange(c *Cache, r store.Request, op store.Op, now clock.Instant) {
	r.Op = op
	c.ObserveChange(&r, now)
}

// After a reset, only denials of later requests count, even if the answer to an earlier request
// comes last.
func TestForget(t *testing.T) {
	var c Cache
	denied := func() bool { return c.Lookup(&request, 5*ms, new(store.Verdict)) }
	c.Observe(&request, &store.Verdict{RetryAfter: time.Second}, ms, 2*ms, 0)
	observeChange(&c, request, store.Reset, 3*ms)
	if denied() {
		t.Error("denied after the reset")
	}
	c.Observe(&request, &store.Verdict{RetryAfter: time.Second}, 2*ms, 4*ms, 0)
	if denied() {
		t.Error("denied by the answer to an earlier request")
	}
	c.Observe(&request, &store.Verdict{RetryAfter: time.Second}, 4*ms, 5*ms, 0)
	if !denied() {
		t.Error("the denial of a later request is ignored")
	}
}

// LookupStale denies exactly as long as the owner would, if it can tell, and never longer.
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
				owner.DecideFromCopy(&r, now, &v)
				return r, v
			}
			for _, tokens := range []int64{used, 5} {
				r, v := ask(store.Take, tokens, 1)
				c.Observe(&r, &v, 1, 1, 0)
			}
			observeChange(&c, request, store.Settle, 1)
			for now := clock.Instant(2); now < clock.Instant(20*hour); now += clock.Instant(hour / 2) {
				for tokens := int64(1); tokens <= 10; tokens++ {
					r, truth := ask(store.Peek, tokens, now)
					isDenied := c.LookupStale(&r, now, new(store.Verdict))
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
		r.Digest.Lo += uint64(i) * setCount
		return &r
	}
	for i := range setSize + 1 {
		c.Observe(key(i), &store.Verdict{RetryAfter: time.Hour}, clock.Instant(i+1), clock.Instant(i+1), 0)
	}
	observeChange(&c, *key(3), store.Reset, ms)
	for i := range setSize + 1 {
		if isKnown := c.LookupStale(key(i), 2*ms, new(store.Verdict)); isKnown != (i != 0 && i != 3) {
			t.Errorf("LookupStale(key %d) = %t, want %t", i, isKnown, !isKnown)
		}
	}
}

// A reader sees one verdict, and never parts of two.
func TestConcurrentUse(t *testing.T) {
	var c Cache
	add := func(n int64) {
		c.Observe(&request, &store.Verdict{ResetAfter: time.Duration(n), RetryAfter: time.Second + time.Duration(n)}, 1, 2, 0)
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
		if !c.Lookup(&request, 2, &v) || v.RetryAfter != time.Second+v.ResetAfter {
			t.Fatalf("Lookup() = %+v, want a hit with RetryAfter = ResetAfter + 1s", v)
		}
	}
}

func BenchmarkRepeat(b *testing.B) {
	run := func(name string, c *Cache) {
		b.Run(name, func(b *testing.B) {
			r, v := request, store.Verdict{}
			for b.Loop() {
				r.Digest.Lo += 0x9e3779b97f4a7c15
				c.Lookup(&r, 3, &v)
			}
		})
	}
	run("nothing is denied", new(Cache))
	full := new(Cache)
	for i := range uint64(setCount * setSize) {
		r := request
		r.Digest.Lo = i
		full.Observe(&r, &store.Verdict{RetryAfter: time.Second}, 1, 2, 0)
	}
	run("other keys are denied", full)
}
