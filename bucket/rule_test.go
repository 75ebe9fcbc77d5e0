package bucket_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

var long = strings.Repeat("long ", 100)

// The error of NewRule names every problem, with the field and a remedy.
func TestNewRuleErrors(t *testing.T) {
	good := per(10, time.Minute)
	named := func(name string) bucket.Limit { l := good; l.Name = name; return l }
	burst := func(count, burst int64, per time.Duration) bucket.Limit {
		return bucket.Limit{Count: count, Burst: burst, Per: per}
	}
	for name, c := range map[string]struct {
		rule     string
		limits   []bucket.Limit
		problems []string // none: the rule is valid
	}{
		"eight limits":             {"r", []bucket.Limit{per(1, 1e6), per(1, 2e6), per(1, 3e6), per(1, 4e6), per(1, 5e6), per(1, 6e6), per(1, 7e6), good}, nil},
		"names of rules":           {"\x00\xff" + long[:254], []bucket.Limit{good}, nil},
		"names of limits":          {"r", []bucket.Limit{named("a"), named("A"), good, named(" ~"), named(long[:64])}, nil},
		"the slowest buckets":      {"r", []bucket.Limit{burst(1, 0, 1<<62), burst(2, 4, 1<<61), burst(math.MaxInt64, math.MaxInt64, 1<<62-1)}, nil},
		"nothing, with any burst":  {"r", []bucket.Limit{burst(0, math.MaxInt64, math.MaxInt64)}, nil},
		"no name":                  {"", []bucket.Limit{good}, []string{"the name is empty"}},
		"a long name":              {long[:257], []bucket.Limit{good}, []string{"257 bytes; the maximum is 256"}},
		"no limit":                 {"r", nil, []string{"0 limits; a rule must have 1 to 8"}},
		"nine limits":              {"r", slices.Repeat([]bucket.Limit{good}, 9), []string{"9 limits; a rule must have 1 to 8"}},
		"a name twice":             {"r", []bucket.Limit{good, named("x"), good, named("x")}, []string{`limits 2 and 4 are both named "x"`}},
		"names for no HTTP header": {"r", []bucket.Limit{named("a\nb"), named("ü"), named(long[:65])}, []string{"limit 1: the name", "limit 2: the name", "limit 3: the name"}},
		"buckets that are too slow": {"r", []bucket.Limit{burst(1, 0, 1<<62+1), burst(2, 4, 1<<61+1), burst(1, math.MaxInt64, 1e6)},
			[]string{"limit 1: 1 per ", "limit 2: 2 per", "limit 3: 1 per 1ms with a capacity of 9223372036854775807 needs more than 146 years"}},
		"periods without a unit": {"r", []bucket.Limit{{Count: 5, Per: 60}, {Count: 5, Per: time.Millisecond - 1, Algorithm: bucket.FixedWindow}},
			[]string{"limit 1: field Per is 60ns; it must be at least 1ms, and needs a unit", "limit 2: field Per is 999.999µs"}},
		"windows": {"r", []bucket.Limit{
			{Algorithm: bucket.FixedWindow, Count: 5, Per: time.Hour, Burst: 6},
			{Algorithm: bucket.SlidingWindow, Count: 1 << 32, Per: time.Hour},
			{Algorithm: bucket.SlidingLog, Count: 1025, Per: time.Hour},
			{Count: 5, Per: time.Hour, Aligned: true},
		}, []string{"limit 1: a window or a log has no separate burst; write 5/hour fixed", "limit 2: a sliding window counts only", "limit 3: a log remembers", "limit 4: only a fixed or a sliding window can be aligned"}},
		"calendars": {"r", []bucket.Limit{
			{Algorithm: bucket.SlidingWindow, Count: 5, Per: 2 * bucket.Day, Calendar: true, Aligned: true, Zone: "Nowhere"},
			{Algorithm: bucket.FixedWindow, Count: 5, Per: bucket.Day, Zone: "UTC"},
		}, []string{`limit 1: field Zone "Nowhere"`, "limit 2: a first day or a time zone needs the calendar; write 5/day calendar in UTC"}},
		"concurrent and more": {"r", []bucket.Limit{{Algorithm: bucket.Concurrent, Count: 1, Per: 1}, good}, []string{"limit 1: a Concurrent limit has no period", "limit 1: a concurrent limit must be the only limit"}},
		"everything at once": {"", []bucket.Limit{{Name: "\t", Algorithm: 9, Count: -1, Per: -1, Burst: -1}, named("x"), named("x")},
			[]string{"name is empty", "limit 1:", "Algorithm is 9", "Count is -1", "Per is -1ns", "Burst is -1", `name "\t"`, `limits 2 and 3 are both named "x"`, "failure policy 7", "unknown mode 8; choose enforce, shadow or off", "limit 4: a penalty"}},
	} {
		t.Run(name, func(t *testing.T) {
			var opts []bucket.RuleOption
			if name == "everything at once" {
				opts = append(opts, bucket.WithFailurePolicy(7), bucket.WithMode(8), bucket.WithPenalty(per(0, time.Hour)))
			}
			r, err := bucket.NewRule(c.rule, c.limits, opts...)
			if (err == nil) != (c.problems == nil) || (err == nil) != (r != nil) {
				t.Fatalf("NewRule() = %v, %v; want the problems %q", r, err, c.problems)
			}
			for _, problem := range c.problems {
				if !strings.Contains(err.Error(), problem) {
					t.Errorf("NewRule() error = %v\nwant it to contain %q", err, problem)
				}
			}
			if err != nil && !strings.HasPrefix(err.Error(), "bucket: rule ") {
				t.Errorf("NewRule() error = %v, want the prefix \"bucket: rule \"", err)
			}
		})
	}
}

func TestRuleKeepsItsSettings(t *testing.T) {
	limits := []bucket.Limit{{Name: "fast", Count: 5, Per: time.Second}, {Count: 100, Per: time.Hour, Burst: 7}}
	penalty := bucket.Limit{Name: "p", Count: 2, Per: time.Hour}
	r, err := bucket.NewRule("login", limits, bucket.WithFailurePolicy(bucket.Deny), bucket.WithPenalty(penalty))
	if err != nil {
		t.Fatal(err)
	}
	original := slices.Clone(limits)
	limits[0].Count = 1     // the slice belongs to the caller
	r.Limits()[1].Name = "" // a copy
	if r.Name() != "login" || r.FailurePolicy() != bucket.Deny || !slices.Equal(r.Limits(), original) || !slices.Equal(r.Penalties(), []bucket.Limit{penalty}) {
		t.Errorf("the rule has name %q, policy %v, limits %+v, penalties %+v; want login, deny, %+v, %+v", r.Name(), r.FailurePolicy(), r.Limits(), r.Penalties(), original, penalty)
	}
	if p := bucket.MustRule("r", "1/day").FailurePolicy(); p != bucket.LocalShare {
		t.Errorf("default FailurePolicy() = %v, want LocalShare", p)
	}
}

func TestMustRulePanics(t *testing.T) {
	for _, c := range []struct{ name, limits, says string }{
		{"r", "10/fortnight", "offset 3"},
		{"", "10/minute", "name is empty"},
		{"r", "1/200 years", "146 years"},
		{"r", "1/100 years fixed", "73 years"},
	} {
		func() {
			defer func() {
				if err, _ := recover().(error); err == nil || !strings.Contains(err.Error(), c.says) {
					t.Errorf("%+v: panic value = %v, want an error containing %q", c, err, c.says)
				}
			}()
			bucket.MustRule(c.name, c.limits)
		}()
	}
}

// A limit keeps its identity when its count, its position or its neighbours change. With a name it
// also keeps it under another algorithm, and among periods below a day.
func TestIdentities(t *testing.T) {
	identities := func(text string) (ids []uint64) {
		for _, part := range opaque.Rule(bucket.MustRule("r", text)).Compiled.Parts {
			ids = append(ids, part.ID)
		}
		return ids
	}
	base := identities("5/second; 6/minute; 7/hour fixed; a = 8/minute; penalty 9/hour; penalty 10/hour fixed; q = 11/day; penalty p = 12/day")
	for text, indexes := range map[string][]int{
		"1/minute burst 3; 2 per 1000ms":                 {1, 0},
		"1/hour fixed aligned; 3/minute; a=1/hour":       {2, 1, 3},
		"a = 1/hour sliding; 0/second":                   {3, 0},
		"1/minute; penalty 1/hour fixed; penalty 1/hour": {1, 6, 5},
		"q = 1/day calendar; penalty p = 1/24h fixed":    {4, 7},
	} {
		for i, id := range identities(text) {
			if id != base[indexes[i]] {
				t.Errorf("%s: ID of limit %d = %#x, want %#x", text, i+1, id, base[indexes[i]])
			}
		}
	}
	for _, id := range slices.Concat(
		identities("5/hour; 6/second leaky; 7/hour sliding; b = 8/day; 8/day; penalty 5/second"),
		identities("b = 8/minute; a = 8/day; q = 11/week; penalty p = 12/hour"),
	) {
		if slices.Contains(base, id) {
			t.Errorf("a new limit has the identity %#x of an old one", id)
		}
	}
	if _, err := bucket.ParseRule("r", "5/second; 9/second burst 1"); err == nil || !strings.Contains(err.Error(), "name the new one") {
		t.Errorf("two limits with one identity: %v", err)
	}
	slices.Sort(base)
	if len(slices.Compact(base)) != 8 {
		t.Error("two limits have one identity")
	}
	// These numbers are part of the protocol between replicas.
	if got := identities("5/second; a = 5/second; q = 5/month; 5/month"); !slices.Equal(got, []uint64{0x4dcec479d894b56a, 0x96c20860cd93a249, 0x25d48b066242a4a4, 0xe12c0b70338d67a0}) {
		t.Errorf("identities have changed: %#x", got)
	}
	// So rules for many tenants share their compiled form between replicas.
	if a, b := opaque.Rule(bucket.MustRule("a", "5/second")).Compiled, opaque.Rule(bucket.MustRule("b", "5/second")).Compiled; a.Encoded != b.Encoded {
		t.Error("the encoded form depends on the rule's name")
	}
}

// A rule can't have a name twice, even if the two limits would have separate buckets.
func TestNameTwice(t *testing.T) {
	limits := []string{"1/second", "1/hour fixed", "1/day", "1/day calendar", "9/month"}
	for _, first := range limits {
		for _, second := range limits {
			for _, kind := range []string{"", "penalty "} {
				text := "q = " + first + "; " + kind + "q = " + second
				const want = `bucket: rule "r": limits 1 and 2 are both named "q"`
				if _, err := bucket.ParseRule("r", text); err == nil || err.Error() != want {
					t.Errorf("ParseRule(%q) = %v, want %s", text, err, want)
				}
			}
		}
	}
}

func TestConcurrentRules(t *testing.T) {
	rule := bucket.MustRule("uploads", "slots = 2 concurrent; policy deny; mode shadow")
	if limit, ok := rule.Concurrent(); limit != 2 || !ok || opaque.Rule(rule).Compiled != nil || rule.String() != "uploads: slots = 2 concurrent; policy deny; mode shadow" {
		t.Errorf("%v: Concurrent() = %d, %v, Compiled = %v; want 2, true, nil and an unchanged text", rule, limit, ok, opaque.Rule(rule).Compiled)
	}
	for _, rule := range []*bucket.Rule{bucket.MustRule("r", "9 /day; 5/second"), {}} {
		if limit, ok := rule.Concurrent(); limit != 0 || ok {
			t.Errorf("%v: Concurrent() = %d, %v; want 0, false", rule, limit, ok)
		}
	}
}

func TestNameHash(t *testing.T) {
	hash := opaque.Rule(bucket.MustRule("a", "1/day")).NameHash
	if opaque.Rule(bucket.MustRule("a", "5/hour")).NameHash != hash || opaque.Rule(bucket.MustRule("b", "1/day")).NameHash == hash {
		t.Error("the hash must depend on the name alone")
	}
}

func TestLowPriority(t *testing.T) {
	rule := bucket.MustRule("api", "10/second; 1/minute; 5000000000000000000/day; penalty 5/hour")
	low := rule.LowPriority(25)
	for i, want := range []int64{2, 0, 1250000000000000000, 0} {
		if got := opaque.Rule(low).Compiled.Parts[i].Reserved; got != want {
			t.Errorf("limit %d keeps %d tokens, want %d", i, got, want)
		}
	}
	if opaque.Rule(rule).Compiled.Parts[0].Reserved != 0 || low.Name() != rule.Name() || low.String() != rule.String()+"; low priority 25%" {
		t.Errorf("%v: LowPriority(25) = %v, want the same rule with low priority 25%%, and the original unchanged", rule, low)
	}
	for _, x := range []struct {
		text    string
		percent int
	}{{"10/second", -1}, {"10/second", 101}, {"10 concurrent", 20}} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("LowPriority(%d) of %q doesn't panic", x.percent, x.text)
				}
			}()
			bucket.MustRule("api", x.text).LowPriority(x.percent)
		}()
	}
}
