package reports

import (
	"maps"
	"slices"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// Ledger has the notes and reports of one replica about one partition. The zero Ledger is empty.
// The owner's half, which charges each report once, is in partition/reports.go.
// A Ledger is not safe for concurrent use.
type Ledger struct {
	Fresh        map[store.Digest]*Entry // in no report yet
	Reports      []Report                // in order; only the first can be acknowledged
	Written      uint64                  // the number of the last report
	Acknowledged uint64
	size         int
}

// Size returns the memory of all notes, in units of about 128 bytes.
func (l *Ledger) Size() int { return l.size }

// NewEntry returns a note with one charge.
func NewEntry(rule *limit.Rule, d store.Digest, c RequestCharge, t limit.Time) *Entry {
	e := &Entry{Digest: d}
	e.add(rule, c, t)
	return e
}

// Add adds a charge to the fresh note of a key.
func (l *Ledger) Add(rule *limit.Rule, d store.Digest, c RequestCharge, t limit.Time) {
	l.change(d, func(e *Entry) { e.add(rule, c, t) })
}

// AddRefund adds a refund to the fresh note of a key.
func (l *Ledger) AddRefund(rule *limit.Rule, d store.Digest, r Refund, t limit.Time) {
	l.change(d, func(e *Entry) {
		e.add(rule, RequestCharge{}, t)
		e.addRefund(r)
	})
}

func (l *Ledger) change(d store.Digest, change func(*Entry)) {
	if l.Fresh == nil {
		l.Fresh = map[store.Digest]*Entry{}
	}
	e := l.Fresh[d]
	if e == nil {
		e = &Entry{Digest: d}
		l.Fresh[d] = e
	} else {
		l.size -= e.size()
	}
	change(e)
	l.size += e.size()
}

// IsEmpty reports whether the Ledger has no note.
func (l *Ledger) IsEmpty() bool { return len(l.Fresh) == 0 && len(l.Reports) == 0 }

// IsWaiting reports whether the owner must get a report.
func (l *Ledger) IsWaiting() bool { return len(l.Fresh) > 0 || l.Written > l.Acknowledged }

// Write puts the fresh notes into a report.
func (l *Ledger) Write() {
	if len(l.Fresh) == 0 {
		return
	}
	l.Written++
	l.Reports = append(l.Reports, Report{Number: l.Written, Entries: slices.Collect(maps.Values(l.Fresh))})
	l.Fresh = nil
}

// Acknowledge notes the owner's answer to all reports up to a number. That report itself stays,
// because the owner may crash before its next copy.
func (l *Ledger) Acknowledge(number uint64) {
	l.Acknowledged = max(l.Acknowledged, number)
	l.dropBefore(number)
}

// Forget drops all reports up to a number, because a copy has their charges.
func (l *Ledger) Forget(number uint64) {
	l.Acknowledged = max(l.Acknowledged, number)
	l.dropBefore(number + 1)
}

// Clear drops all notes, because this replica has become the owner. The numbers go on.
func (l *Ledger) Clear() { *l = Ledger{Written: l.Written, Acknowledged: l.Written} }

func (l *Ledger) dropBefore(number uint64) {
	for len(l.Reports) > 0 && l.Reports[0].Number < number {
		for _, e := range l.Reports[0].Entries {
			l.size -= e.size()
		}
		l.Reports = l.Reports[1:]
	}
}

// Entries returns the notes of all reports, and the fresh notes.
func (l *Ledger) Entries() []*Entry { return l.EntriesAfter(0) }

// Unreported returns the tokens that the owner hasn't acknowledged.
func (l *Ledger) Unreported() (tokens int64) {
	for _, e := range l.EntriesAfter(l.Acknowledged) {
		tokens += e.Tokens
	}
	return tokens
}

// EntriesAfter returns the notes of the reports after a number, and the fresh notes.
func (l *Ledger) EntriesAfter(number uint64) (entries []*Entry) {
	for _, r := range l.Reports {
		if r.Number > number {
			entries = append(entries, r.Entries...)
		}
	}
	for _, e := range l.Fresh {
		entries = append(entries, e)
	}
	return entries
}
