package reports

import (
	"math/rand/v2"
	"testing"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

func ruleOf(t *testing.T, spec limit.Spec) *limit.Rule {
	t.Helper()
	rule, err := limit.NewRule([]limit.Part{{ID: 1, Spec: spec}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

func TestOwed(t *testing.T) {
	var l Ledger
	rule := ruleOf(t, limit.Spec{Count: 100, Per: 1e9, Burst: 100})
	for counter := range uint64(4) { // the first has no id
		l.Add(rule, store.Digest{}, RequestCharge{transport.ID{Counter: counter}, 5}, limit.Time{})
	}
	e := l.Entries()[0]
	charged := map[uint64]int64{1: 0, 2: 3, 3: 9} // denied, admitted in part, admitted with more
	if owed := e.Owed(func(c RequestCharge) int64 { return charged[c.ID.Counter] }); owed != 5+5+2+0 {
		t.Errorf("%d tokens are owed, want 12", owed)
	}
}

func TestLedger(t *testing.T) {
	var l Ledger
	rule := ruleOf(t, limit.Spec{Count: 100, Per: 1e9, Burst: 100})
	check := func(step string, entries int, unreported int64) {
		t.Helper()
		if len(l.Entries()) != entries || l.Size() != entries || l.Unreported() != unreported || l.HasUnacknowledged() != (unreported > 0) {
			t.Errorf("after %s: ledger = %+v, want %d entries and %d unreported tokens", step, l, entries, unreported)
		}
	}
	for range 2 {
		l.Add(rule, store.Digest{}, RequestCharge{Tokens: 3}, limit.Time{})
		l.SealReport()
	}
	check("two reports", 2, 6)
	l.Acknowledge(1)
	check("one answer", 2, 3)
	l.Acknowledge(2)
	check("both answers", 1, 0) // for the next owner, if this one crashes
	l.Forget(2)
	check("a copy", 0, 0)
	l.Add(rule, store.Digest{}, RequestCharge{Tokens: 3}, limit.Time{})
	l.SealReport()
	l.Forget(3)
	check("a copy that overtakes the answer", 0, 0)
}

func TestNoteKeepsOnlyTheNewestIDs(t *testing.T) {
	var l Ledger
	rule := ruleOf(t, limit.Spec{Count: 100, Per: 1e9, Burst: 100})
	for i := range uint64(10_000) {
		l.Add(rule, store.Digest{}, RequestCharge{transport.ID{First: 1, Counter: i}, 1}, limit.Time{})
	}
	if e := l.Entries()[0]; len(e.Charges) > 2*maxCharges || e.Tokens != 10_000 || l.Size() != len(e.Charges)+1 {
		t.Errorf("entry has %d charges, %d tokens and size %d; want at most %d charges, 10000 tokens and size charges+1", len(e.Charges), e.Tokens, l.Size(), 2*maxCharges)
	}
}

// An unreadable entry would never be charged.
func TestEveryNoteCanBeRead(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	anySize := func(bits int) int64 { return random.Int64() >> (63 - random.IntN(bits+1)) }
	for range 1000 {
		var l Ledger
		var rule *limit.Rule
		for i, now := 0, anySize(50); i < 20; i, now = i+1, now+anySize(40) {
			if count := anySize(10); i%10 == 0 {
				rule = ruleOf(t, limit.Spec{Kind: limit.Kind(random.IntN(int(limit.Concurrent))), Count: count, Per: 1 + anySize(50), Burst: count})
			}
			l.Add(rule, store.Digest{}, RequestCharge{Tokens: anySize(63)}, limit.Time{Now: now})
			sent := l.Entries()[0]
			if _, err := Decode(Report{Entries: []*Entry{sent}}.Encode(clock.Instant(now+anySize(40))), 1, clock.Instant(anySize(50))); err != nil {
				t.Fatalf("Decode(deltas %+v under %+v) = %v, want no error", sent.Deltas, rule.Parts[0].Spec, err)
			}
		}
	}
}
