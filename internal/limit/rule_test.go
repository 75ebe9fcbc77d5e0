package limit

import (
	"encoding/hex"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func newRule(t interface{ Fatal(...any) }, penalties int, specs ...Spec) *Rule {
	parts := make([]Part, len(specs))
	for i, s := range specs {
		parts[i] = Part{ID: uint64(i + 1), Spec: s}
	}
	r, err := NewRule(parts, penalties)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

var (
	perMinute = Spec{Count: 10, Per: 60e9, Burst: 20}
	perDay    = Spec{Kind: FixedWindow, Calendar: true, Count: 5, Per: int64(day), Burst: 5, Zone: "Asia/Tokyo"}
	aligned   = Spec{Kind: SlidingWindow, Aligned: true, Count: 5, Per: 1e9, Burst: 5}
	running   = Spec{Kind: Concurrent, Count: 5, Burst: 5}
)

// Replicas of different releases must agree on the bytes.
func TestEncodedRule(t *testing.T) {
	r := newRule(t, 1, perMinute, perDay, aligned)
	want := strings.Join([]string{
		"01",
		"0000000000000001", "0000", "0a", "80b09dc2df01", "14", "00000000", "00",
		"0000000000000002", "0200", "05", "8080bc8ac9d213", "05", "00000100", "0a", hex.EncodeToString([]byte("Asia/Tokyo")),
		"0000000000000003", "0301", "05", "8094ebdc03", "05", "00010000", "00",
	}, "")
	if got := hex.EncodeToString([]byte(r.Encoded)); got != want {
		t.Errorf("Rule.Encoded:\n got %s\nwant %s", got, want)
	}
}

func TestDecodedRuleIsTheSame(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		specs := make([]Spec, rapid.IntRange(1, MaxParts).Draw(t, "parts"))
		for i := range specs {
			specs[i] = drawPart(t).Spec
		}
		r := newRule(t, rapid.IntRange(0, len(specs)-1).Draw(t, "penalties"), specs...)
		r.Parts[0].Reserved = rapid.Int64Range(0, specs[0].Burst).Draw(t, "kept")
		r, err := NewRule(r.Parts, r.Penalties)
		if err != nil {
			t.Fatal(err)
		}
		decoded, err := DecodeRule([]byte(r.Encoded))
		if err != nil {
			t.Fatal(err)
		}
		same := func(a, b Part) bool { return a.ID == b.ID && a.Spec == b.Spec && a.Reserved == b.Reserved }
		if !slices.EqualFunc(r.Parts, decoded.Parts, same) || r.Penalties != decoded.Penalties || r.Encoded != decoded.Encoded {
			t.Fatalf("DecodeRule() = %+v, want %+v", decoded, r)
		}
	})
}

func TestImpossibleRules(t *testing.T) {
	limit := func(change func(*Spec)) []Part {
		s := Spec{Kind: FixedWindow, Count: 5, Per: 1e9, Burst: 5}
		change(&s)
		return []Part{{ID: 1, Spec: s}}
	}
	for name, c := range map[string]struct {
		parts     []Part
		penalties int
	}{
		"no limit":                   {nil, 0},
		"only a penalty":             {[]Part{{ID: 1, Spec: perMinute}}, 1},
		"fewer than no penalties":    {[]Part{{ID: 1, Spec: perMinute}}, -1},
		"nine parts":                 {make([]Part, 9), 0},
		"an ID twice":                {[]Part{{ID: 1, Spec: perMinute}, {ID: 1, Spec: perDay}}, 0},
		"a penalty of 0":             {[]Part{{ID: 1, Spec: perMinute}, {ID: 2, Spec: Spec{Per: 1}}}, 1},
		"Concurrent and another":     {[]Part{{ID: 1, Spec: running}, {ID: 2, Spec: perDay}}, 0},
		"an unknown algorithm":       {limit(func(s *Spec) { s.Kind = Concurrent + 1 }), 0},
		"a negative Count":           {limit(func(s *Spec) { s.Count, s.Burst = -5, -5 }), 0},
		"a window below its Count":   {limit(func(s *Spec) { s.Burst = 4 }), 0},
		"a Burst of a log":           {limit(func(s *Spec) { s.Kind, s.Burst = SlidingLog, 6 }), 0},
		"no Burst":                   {limit(func(s *Spec) { s.Kind, s.Burst = TokenBucket, 0 }), 0},
		"no Per":                     {limit(func(s *Spec) { s.Per = 0 }), 0},
		"a negative Per":             {limit(func(s *Spec) { s.Kind, s.Per = TokenBucket, -1 }), 0},
		"a Concurrent with a Per":    {limit(func(s *Spec) { s.Kind = Concurrent }), 0},
		"a window of 147 years":      {limit(func(s *Spec) { s.Per = 1<<62 + 1 }), 0},
		"a bucket full in 147 years": {limit(func(s *Spec) { s.Kind, s.Per, s.Burst = TokenBucket, 1<<60, 21 }), 0},
		"a long log":                 {limit(func(s *Spec) { s.Kind, s.Count, s.Burst = SlidingLog, 1025, 1025 }), 0},
		"a large sliding window":     {limit(func(s *Spec) { s.Kind, s.Count, s.Burst = SlidingWindow, 1<<32, 1<<32 }), 0},
		"an aligned bucket":          {limit(func(s *Spec) { s.Kind, s.Aligned = TokenBucket, true }), 0},
		"an aligned log":             {limit(func(s *Spec) { s.Kind, s.Aligned = SlidingLog, true }), 0},
		"an aligned calendar":        {limit(func(s *Spec) { s.Per, s.Calendar, s.Aligned = int64(day), true, true }), 0},
		"a sliding calendar":         {limit(func(s *Spec) { s.Kind, s.Per, s.Calendar = SlidingWindow, int64(day), true }), 0},
		"a calendar of hours":        {limit(func(s *Spec) { s.Calendar, s.Per = true, 3600e9 }), 0},
		"a zone without a calendar":  {limit(func(s *Spec) { s.Zone = "Asia/Tokyo" }), 0},
		"an unknown zone":            {limit(func(s *Spec) { s.Per, s.Calendar, s.Zone = int64(day), true, "Asia/Tokio" }), 0},
		"another name of UTC":        {limit(func(s *Spec) { s.Per, s.Calendar, s.Zone = int64(day), true, "UTC" }), 0},
		"the zone of the machine":    {limit(func(s *Spec) { s.Per, s.Calendar, s.Zone = int64(day), true, "Local" }), 0},
		"a file of the machine":      {limit(func(s *Spec) { s.Per, s.Calendar, s.Zone = int64(day), true, "../localtime" }), 0},
		"a long zone":                {limit(func(s *Spec) { s.Per, s.Calendar, s.Zone = int64(day), true, strings.Repeat("A", 65) }), 0},
	} {
		if r, err := NewRule(c.parts, c.penalties); err == nil || r != nil || !strings.HasPrefix(err.Error(), "limit: ") {
			t.Errorf("NewRule(%s) = %+v, %v; want an error from package limit", name, r, err)
		}
	}
}

func TestMalformedRules(t *testing.T) {
	minute, tokyo := newRule(t, 0, perMinute).Encoded, newRule(t, 0, perDay).Encoded
	for name, encoded := range map[string]string{
		"a byte":                  minute[:2],
		"a byte too few":          minute[:len(minute)-1],
		"a byte too many":         minute + "\x00",
		"an unknown flag":         strings.Replace(tokyo, "\x01\x00\x0aAsia", "\x08\x00\x0aAsia", 1),
		"a limit after a penalty": newRule(t, 1, perMinute, perDay).Encoded + strings.Replace(minute[1:], "\x01", "\x03", 1),
		"no limit":                "",
		"only a penalty":          minute[:10] + "\x01" + minute[11:],
		"an ID twice":             minute + minute[1:],
		"a later version":         "\x02" + minute[1:],
		"nine parts":              newRule(t, 0, slices.Repeat([]Spec{perMinute}, 8)...).Encoded + strings.Replace(minute[1:], "\x01", "\x09", 1),
		"no zone":                 strings.TrimSuffix(tokyo, "\x0aAsia/Tokyo"),
		"a zone cut short":        tokyo[:len(tokyo)-1],
	} {
		if r, err := DecodeRule([]byte(encoded)); err == nil || r != nil || !strings.HasPrefix(err.Error(), "limit: malformed rule") {
			t.Errorf("DecodeRule(%s) = %+v, %v; want a malformed rule error", name, r, err)
		}
	}
}

func FuzzDecodeRule(f *testing.F) {
	f.Add([]byte(newRule(f, 1, perMinute, perDay, aligned).Encoded))
	f.Add([]byte(newRule(f, 0, running).Encoded))
	f.Add([]byte(newRule(f, 0, Spec{Per: 1}).Encoded))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRule(b)
		if err != nil {
			return
		}
		if r.Encoded != string(b) || len(b) > MaxRuleBytes {
			t.Fatalf("DecodeRule(%x).Encoded = %x, want the input, of at most MaxRuleBytes", b, r.Encoded)
		}
		for _, r := range []*Rule{r, r.Share(3)} {
			for i := range r.Parts {
				useWithLargeNumbers(t, &r.Parts[i])
			}
		}
	})
}

// useWithLargeNumbers looks for overflows.
func useWithLargeNumbers(t *testing.T, p *Part) {
	for _, start := range []int64{0, 1, 1 << 40, 1<<62 - 1} {
		var s State
		for _, n := range []int64{0, 1, 2, 1 << 40, math.MaxInt64} {
			next, wait := p.Take(s, n, at(start))
			remaining, reset := p.Left(next, at(start))
			if wait < 0 || remaining < 0 || remaining > p.Spec.Burst || reset < 0 {
				t.Fatalf("%+v: %d tokens at %d: wait %d, %d left, full after %d", p.Spec, n, start, wait, remaining, reset)
			}
			s = p.Charge(next, n, at(start))
			if n > 0 && p.Spec.Count > 0 && p.Spec.Kind != Concurrent && s.IsFull(start) {
				t.Fatalf("%+v: full after a charge of %d tokens at %d", p.Spec, n, start)
			}
			s = p.Refund(s, max(1, n), Receipt{Tokens: max(1, n), Age: time.Duration(n / 2)}, at(start))
		}
	}
}

func TestShare(t *testing.T) {
	r := newRule(t, 1, perMinute, aligned, Spec{Per: 1}, Spec{Kind: SlidingLog, Count: 2, Per: 1e9, Burst: 2})
	if r.Share(1) != r || r.Share(0) != r {
		t.Error("the share of a single replica differs from the rule")
	}
	third := r.Share(3)
	for i, want := range []Spec{
		{Count: 10, Per: 180e9, Burst: 6},
		{Kind: SlidingWindow, Aligned: true, Count: 1, Per: 1e9, Burst: 1},
		{Per: 1},
		{Kind: SlidingLog, Count: 1, Per: 1e9, Burst: 1},
	} {
		if got := third.Parts[i]; got.Spec != want || got.ID != r.Parts[i].ID {
			t.Errorf("part %d: got %+v, want %+v", i, got, want)
		}
	}
	if third.Penalties != 1 || r.Share(3) != third || r.Share(4) == third {
		t.Error("Share doesn't remember its last result")
	}
	if n := testing.AllocsPerRun(100, func() { r.Share(4) }); n != 0 {
		t.Errorf("a cached Share() allocates %v times, want 0", n)
	}
}

// The shares of all replicas have the limit's rate and burst, if each share has a token.
func TestSharesAddUp(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawPart(t)
		replicas := rapid.Int64Range(2, 100).Draw(t, "replicas")
		share := newRule(t, 0, p.Spec).Share(int(replicas)).Parts[0].Spec
		if share.Burst != max(1, p.Spec.Burst/replicas) {
			t.Fatalf("%+v: Share(%d) = %+v, want a Burst of %d", p.Spec, replicas, share, max(1, p.Spec.Burst/replicas))
		}
		rate, sum := big.NewRat(p.Spec.Count, p.Spec.Per), big.NewRat(share.Count, share.Per)
		sum.Mul(sum, big.NewRat(replicas, 1))
		isBucket := p.Spec.Kind == TokenBucket || p.Spec.Kind == LeakyBucket
		if isBucket && sum.Cmp(rate) != 0 || !isBucket && share.Count > 1 && sum.Cmp(rate) > 0 {
			t.Fatalf("%+v: Share(%d) = %+v, want the shares to add up to the rate (for a window, at most)", p.Spec, replicas, share)
		}
	})
}

func TestCovers(t *testing.T) {
	rule := func(specs ...Spec) *Rule {
		var parts []Part
		for i, s := range specs {
			parts = append(parts, Part{ID: uint64(i + 1), Spec: s})
		}
		r, err := NewRule(parts, 0)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	former := Spec{Count: 10, Per: 100, Burst: 10}
	for name, tt := range map[string]struct {
		next *Rule
		want bool
	}{
		"the same":      {rule(former), true},
		"raised":        {rule(Spec{Count: 20, Per: 100, Burst: 20}), true},
		"slower":        {rule(Spec{Count: 20, Per: 400, Burst: 20}), false},
		"smaller burst": {rule(Spec{Count: 20, Per: 100, Burst: 5}), false},
		"a log":         {rule(Spec{Kind: SlidingLog, Count: 20, Per: 100, Burst: 20}), false},
		"one more":      {rule(former, former), false},
	} {
		if got := tt.next.IsAtLeastAsLoose(rule(former)); got != tt.want {
			t.Errorf("%s: Covers() = %t, want %t", name, got, tt.want)
		}
	}
}
