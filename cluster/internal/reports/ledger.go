package reports

import (
	"maps"
	"slices"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// A Ledger holds the charges and refunds that one replica has made in one partition while the owner
// didn't answer, and must report to the owner. The owner's side, which charges each report once, is
// in partition/reports.go. The zero Ledger is empty. A Ledger is not safe for concurrent use.
type Ledger struct {
	Fresh map[store.Digest]*Entry // entries that aren't in a report yet
	// Reports holds the numbered reports, oldest first. Only the first may be acknowledged already.
	Reports      []Report
	LastSealed   uint64 // the number of the last report
	Acknowledged uint64 // the number of the last acknowledged report
	size         int
}

// Size returns the memory used by all entries, in units of about 128 bytes.
func (l *Ledger) Size() int { return l.size }

// NewEntry returns an entry with one charge.
func NewEntry(rule *limit.Rule, d store.Digest, c RequestCharge, t limit.Time) *Entry {
	e := &Entry{Digest: d}
	e.add(rule, c, t)
	return e
}

// Add records a charge of a key for the next report.
func (l *Ledger) Add(rule *limit.Rule, d store.Digest, c RequestCharge, t limit.Time) {
	l.updateEntry(d, func(e *Entry) { e.add(rule, c, t) })
}

// AddRefund records a refund of a key for the next report.
func (l *Ledger) AddRefund(rule *limit.Rule, d store.Digest, r Refund, t limit.Time) {
	l.updateEntry(d, func(e *Entry) {
		e.add(rule, RequestCharge{}, t)
		e.addRefund(r)
	})
}

func (l *Ledger) updateEntry(d store.Digest, change func(*Entry)) {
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

// IsEmpty reports whether the Ledger has no entries.
func (l *Ledger) IsEmpty() bool { return len(l.Fresh) == 0 && len(l.Reports) == 0 }

// HasUnacknowledged reports whether any entry still awaits the owner's acknowledgment.
func (l *Ledger) HasUnacknowledged() bool { return len(l.Fresh) > 0 || l.LastSealed > l.Acknowledged }

// SealReport moves the fresh entries, if any, into a new numbered report.
func (l *Ledger) SealReport() {
	if len(l.Fresh) == 0 {
		return
	}
	l.LastSealed++
	l.Reports = append(l.Reports, Report{Number: l.LastSealed, Entries: slices.Collect(maps.Values(l.Fresh))})
	l.Fresh = nil
}

// Acknowledge records that the owner charged all reports up to and including number. It keeps the
// last of these reports, because the owner may crash before its next copy to the standby.
func (l *Ledger) Acknowledge(number uint64) {
	l.Acknowledged = max(l.Acknowledged, number)
	l.dropBefore(number)
}

// Forget drops all reports up to and including number. Call it once the standby's copy contains
// their charges, so that a crash of the owner can't lose them.
func (l *Ledger) Forget(number uint64) {
	l.Acknowledged = max(l.Acknowledged, number)
	l.dropBefore(number + 1)
}

// Clear drops all entries when this replica becomes the owner. Report numbers are not reset.
func (l *Ledger) Clear() { *l = Ledger{LastSealed: l.LastSealed, Acknowledged: l.LastSealed} }

func (l *Ledger) dropBefore(number uint64) {
	for len(l.Reports) > 0 && l.Reports[0].Number < number {
		for _, e := range l.Reports[0].Entries {
			l.size -= e.size()
		}
		l.Reports = l.Reports[1:]
	}
}

// Entries returns the entries of all reports, followed by the fresh entries.
func (l *Ledger) Entries() []*Entry { return l.EntriesAfter(0) }

// Unreported returns the tokens that the owner hasn't acknowledged.
func (l *Ledger) Unreported() (tokens int64) {
	for _, e := range l.EntriesAfter(l.Acknowledged) {
		tokens += e.Tokens
	}
	return tokens
}

// EntriesAfter returns the entries of the reports numbered higher than number, followed by the
// fresh entries.
func (l *Ledger) EntriesAfter(number uint64) (entries []*Entry) {
	for _, r := range l.Reports {
		if r.Number > number {
			entries = append(entries, r.Entries...)
		}
	}
	return slices.AppendSeq(entries, maps.Values(l.Fresh))
}
