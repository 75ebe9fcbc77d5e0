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
	Fresh        map[store.Digest]*Note // in no report yet
	Reports      []Report               // in order; only the first can be acknowledged
	Written      uint64                 // the number of the last report
	Acknowledged uint64
	size         int
}

// Size returns the memory of all notes, in units of about 128 bytes.
func (l *Ledger) Size() int { return l.size }

// NewNote returns a note with one charge.
func NewNote(rule *limit.Rule, d store.Digest, c RequestCharge, t limit.Time) *Note {
	n := &Note{Digest: d}
	n.add(rule, c, t)
	return n
}

// Add adds a charge to the fresh note of a key.
func (l *Ledger) Add(rule *limit.Rule, d store.Digest, c RequestCharge, t limit.Time) {
	l.change(d, func(n *Note) { n.add(rule, c, t) })
}

// AddRefund adds a refund to the fresh note of a key.
func (l *Ledger) AddRefund(rule *limit.Rule, d store.Digest, r Refund, t limit.Time) {
	l.change(d, func(n *Note) {
		n.add(rule, RequestCharge{}, t)
		n.addRefund(r)
	})
}

func (l *Ledger) change(d store.Digest, change func(*Note)) {
	if l.Fresh == nil {
		l.Fresh = map[store.Digest]*Note{}
	}
	n := l.Fresh[d]
	if n == nil {
		n = &Note{Digest: d}
		l.Fresh[d] = n
	} else {
		l.size -= n.size()
	}
	change(n)
	l.size += n.size()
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
	l.Reports = append(l.Reports, Report{Number: l.Written, Notes: slices.Collect(maps.Values(l.Fresh))})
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
		for _, n := range l.Reports[0].Notes {
			l.size -= n.size()
		}
		l.Reports = l.Reports[1:]
	}
}

// Notes returns the notes of all reports, and the fresh notes.
func (l *Ledger) Notes() []*Note { return l.NotesAfter(0) }

// Unreported returns the tokens that the owner hasn't acknowledged.
func (l *Ledger) Unreported() (tokens int64) {
	for _, n := range l.NotesAfter(l.Acknowledged) {
		tokens += n.Tokens
	}
	return tokens
}

// NotesAfter returns the notes of the reports after a number, and the fresh notes.
func (l *Ledger) NotesAfter(number uint64) (notes []*Note) {
	for _, r := range l.Reports {
		if r.Number > number {
			notes = append(notes, r.Notes...)
		}
	}
	for _, n := range l.Fresh {
		notes = append(notes, n)
	}
	return notes
}
