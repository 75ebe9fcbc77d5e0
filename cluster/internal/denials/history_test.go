package denials

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// A replica makes random calls of every kind for one key. It never denies what the owner would allow. And it knows each
// denial until that expires or a change may have ended it, whatever it hears in between.
func TestDenialsOutlastOtherAnswers(t *testing.T) {
	for _, kind := range []limit.Kind{limit.TokenBucket, limit.LeakyBucket, limit.FixedWindow, limit.SlidingWindow, limit.SlidingLog} {
		for seed := range uint64(200) {
			rng := rand.New(rand.NewPCG(seed, 0))
			h := history{t: t, name: fmt.Sprintf("kind %d, seed %d", kind, seed), now: ms}
			h.owner, h.rule = store.New(store.Config{MaxBytes: 1 << 20}), randomRule(t, rng, kind, 1+int(seed%2))
			if rng.IntN(2) == 0 {
				h.rule = withPenalty(t, h.rule)
			}
			costs := []int64{1, 2 + rng.Int64N(9)} // see TestManyCosts for more
			for range 200 {
				if rng.IntN(5) == 0 {
					h.change(randomChange(rng, h.rule))
				} else {
					h.take(costs[rng.IntN(2)], rng.IntN(4) == 0)
				}
				h.now += 1 + clock.Instant(rng.Int64N(int64(5*time.Minute)))
				h.check()
			}
		}
	}
}

// history has a cache, and all that it has heard.
type history struct {
	t     *testing.T
	name  string
	rule  *limit.Rule
	owner *store.Store
	now   clock.Instant
	cache Cache
	facts []fact
}

// fact is a denial that the cache must know.
type fact struct {
	reason store.Reason
	tokens int64
	until  clock.Instant
}

func (h *history) take(tokens int64, atMost bool) {
	var v store.Verdict
	r := store.Request{Rule: h.rule, Digest: request.Digest, Tokens: tokens, AtMost: atMost}
	h.owner.DecideCopy(&r, h.now, &v)
	h.cache.Hear(&r, &v, h.now, h.now, 0)
	if v.Allowed || v.RetryAfter == never {
		return
	}
	if atMost || v.Reason != store.ByLimit {
		tokens = 1
	}
	h.note(fact{v.Reason, tokens, h.now.Add(v.RetryAfter)})
}

func (h *history) change(r store.Request) {
	var v store.Verdict
	h.owner.DecideCopy(&r, h.now, &v)
	h.cache.HearChange(&r, &v, h.now, h.now, 0)
	switch {
	case r.Op == store.Reset:
		h.facts = nil
	case r.BlockFor > 0:
		h.note(fact{store.ByBlock, 1, h.now.Add(r.BlockFor)})
	case r.Op == store.Block:
		h.forget(func(f fact) bool { return f.reason == store.ByBlock })
	case r.GivesBack():
		h.forget(func(f fact) bool { return f.reason == store.ByLimit })
	}
}

func (h *history) note(f fact) { h.facts = append(h.facts, f) }

func (h *history) forget(isOver func(fact) bool) { h.facts = slices.DeleteFunc(h.facts, isOver) }

func (h *history) check() {
	h.forget(func(f fact) bool { return f.until <= h.now })
	for tokens := range int64(12) {
		var truth store.Verdict
		r := store.Request{Rule: h.rule, Digest: request.Digest, Op: store.Peek, Tokens: tokens}
		h.owner.DecideCopy(&r, h.now, &truth)
		isDenied := h.cache.Recall(&r, h.now, new(store.Verdict))
		mustKnow := slices.ContainsFunc(h.facts, func(f fact) bool { return f.tokens <= tokens })
		if isDenied && truth.Allowed || mustKnow && !isDenied {
			h.t.Fatalf("%s, at %d: for %d tokens, denied is %t after %+v, and the owner says %+v", h.name, h.now, tokens, isDenied, h.facts, truth)
		}
	}
}

// withPenalty adds a penalty that begins with the third denial within an hour.
func withPenalty(t *testing.T, rule *limit.Rule) *limit.Rule {
	part := limit.Part{ID: 9, Spec: limit.Spec{Kind: limit.FixedWindow, Count: 3, Per: int64(time.Hour), Burst: 3}}
	rule, err := limit.NewRule(append(slices.Clone(rule.Parts), part), 1)
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

// However many costs are denied, and in whatever order the answers arrive, an entry stays small. It keeps the longest
// block, the penalty, and the lowest and the highest cost.
func TestManyCosts(t *testing.T) {
	facts := []fact{{store.ByBlock, 50, 10 * ms}, {store.ByBlock, 1, 5 * ms}, {store.ByPenalty, 50, 20 * ms}}
	for tokens := int64(30); tokens <= 90; tokens += 5 {
		facts = append(facts, fact{store.ByLimit, tokens, clock.Instant(tokens) * ms})
	}
	for seed := range uint64(100) {
		var c Cache
		for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(facts)) {
			f, r := facts[i], request
			r.Tokens = f.tokens
			c.Hear(&r, &store.Verdict{Reason: f.reason, Remaining: f.tokens - 1, RetryAfter: f.until.Sub(ms)}, ms, 2*ms, 0)
		}
		for _, want := range []struct {
			rule   *limit.Rule
			tokens int64
			now    clock.Instant
		}{{penalty, 1, 9 * ms}, {plain, 1, 19 * ms}, {plain, 30, 29 * ms}, {plain, 90, 89 * ms}} {
			r := store.Request{Rule: want.rule, Digest: request.Digest, Tokens: want.tokens}
			if !c.Recall(&r, want.now, new(store.Verdict)) {
				t.Fatalf("seed %d: %d tokens pass after %v", seed, want.tokens, time.Duration(want.now))
			}
		}
		if n := cap(c.sets[request.Digest.Lo%sets].entries[0].earlier); n > maxEarlier {
			t.Fatalf("seed %d: room for %d earlier denials", seed, n)
		}
	}
}

// Each story ends with a request about which the cache must agree with the owner. A number is a Take, "low" gives the
// next one a low priority, and the cache hears nothing of a step after "elsewhere".
func TestStories(t *testing.T) {
	quota := limit.Spec{Kind: limit.FixedWindow, Count: 100, Per: int64(time.Hour), Burst: 100}
	steady := limit.Spec{Kind: limit.TokenBucket, Count: 100, Per: int64(time.Hour), Burst: 100}
	rate := limit.Spec{Kind: limit.TokenBucket, Count: 10, Per: int64(time.Millisecond), Burst: 10}
	for _, tt := range []struct {
		name    string
		limits  []limit.Spec
		steps   string
		isKnown bool // in the end
	}{
		{"a cheaper admission shows a reset", []limit.Spec{quota, rate}, "10 10 10 10 10 10 10 10 low 5 elsewhere reset low 1 low 1", false},
		{"a denial shows a reset", []limit.Spec{quota}, "100 1 elsewhere reset elsewhere 60 50 1", true},
		{"a denial shows the end of a block", []limit.Spec{quota}, "block elsewhere reset elsewhere 60 50 1", true},
		{"an admission follows an impossible cost", []limit.Spec{quota}, "low 90 1 1", false},
		{"only the higher cost shows that nothing is left", []limit.Spec{quota}, "90 20 10 50 low 1 1", true},
		{"another priority has many denials", []limit.Spec{steady}, "100 10 low 1 low 2 low 3 low 20 low 4 10", true},
	} {
		var c Cache
		var truth store.Verdict
		owner, now, isDenied := store.New(store.Config{MaxBytes: 1 << 20}), ms, false
		for _, step := range regexp.MustCompile(`(elsewhere )?(low )?(\w+)`).FindAllStringSubmatch(tt.steps, -1) {
			isHeard, isLow, word := step[1] == "", step[2] != "", step[3]
			r, hear := store.Request{Rule: ruleOf(t, tt.limits, isLow), Digest: request.Digest}, c.HearChange
			switch word {
			case "reset":
				r.Op = store.Reset
			case "block":
				r.Op, r.BlockFor = store.Block, time.Hour
			default:
				r.Tokens, _ = strconv.ParseInt(word, 10, 64)
				hear = c.Hear
			}
			now += ms
			isDenied = c.Recall(&r, now, new(store.Verdict))
			owner.DecideCopy(&r, now, &truth)
			if isHeard {
				hear(&r, &truth, now, now, 0)
			}
		}
		if isDenied == truth.Allowed || c.Has(request.Digest) != tt.isKnown {
			t.Errorf("%s: denied is %t, known is %t, and the owner says %+v", tt.name, isDenied, c.Has(request.Digest), truth)
		}
	}
}

// ruleOf returns a rule with some limits. At a low priority, it leaves a fifth of each.
func ruleOf(t *testing.T, limits []limit.Spec, isLow bool) *limit.Rule {
	parts := make([]limit.Part, len(limits))
	for i, spec := range limits {
		parts[i] = limit.Part{ID: uint64(i + 1), Spec: spec}
		if isLow {
			parts[i].Kept = spec.Burst / 5
		}
	}
	rule, err := limit.NewRule(parts, 0)
	if err != nil {
		t.Fatal(err)
	}
	return rule
}
