package ownership

import (
	"maps"
	"math"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

// notes are the charges in one partition that the replica has admitted without the owner.
//
//	add          a charge goes into a fresh note
//	write        the fresh notes go into a numbered report, whose contents never change
//	acknowledge  the owner has charged the report
//	forget       the copy has the charges of the report
type notes struct {
	fresh        map[store.Digest]*note
	reports      []report // in order; only the first can be acknowledged
	written      uint64   // the number of the last report
	acknowledged uint64
	size         int // the sum of note.size
}

// report is a list of notes for the owner.
type report struct {
	from   replica.Incarnation
	number uint64 // from 1 on, for each partition and each replica
	notes  []*note
}

// note has the charges of one key.
type note struct {
	rule    *limit.Rule
	digest  store.Digest
	tokens  int64
	alone   []limit.State // for each limit: a bucket with only these charges
	charges []charge      // the newest charges with an id
}

// charge is the charge of one request. Replicas can decide a request differently, and the largest
// charge counts.
type charge struct {
	id     transport.ID
	tokens int64
}

// maxCharges is the number of answers in an owner's memory for each asker.
const maxCharges = 2048

// add adds a charge. The id may be zero.
func (n *notes) add(r *store.Request, c charge, t limit.Time) *note {
	e := n.fresh[r.Digest]
	if e == nil {
		if n.fresh == nil {
			n.fresh = map[store.Digest]*note{}
		}
		e = &note{digest: r.Digest}
		n.fresh[r.Digest] = e
		n.size++
	}
	n.size -= e.size()
	e.add(r, c.tokens, t)
	if len(e.charges) >= 2*maxCharges {
		e.charges = slices.Delete(e.charges, 0, maxCharges)
	}
	if c.id.First != 0 {
		e.charges = append(e.charges, c)
	}
	n.size += e.size()
	return e
}

// size returns the memory of the note, in units of about 128 bytes.
func (n *note) size() int {
	size := 1 + len(n.charges)
	for _, s := range n.alone {
		if s.Log != nil {
			size += len(*s.Log) / 16
		}
	}
	return size
}

// add adds tokens to the note. Under a changed limit all tokens of the note count as new.
func (n *note) add(r *store.Request, tokens int64, t limit.Time) {
	n.tokens += min(tokens, math.MaxInt64-max(n.tokens, 0))
	alone := make([]limit.State, len(r.Rule.Parts)-r.Rule.Penalties)
	for i := range alone {
		switch part := &r.Rule.Parts[i]; {
		case i >= len(n.alone) || !part.SameSpec(&n.rule.Parts[i]):
			alone[i] = part.Charge(limit.State{}, max(n.tokens, 0), t)
		default:
			alone[i] = part.Charge(n.alone[i], tokens, t)
		}
	}
	n.rule, n.alone = r.Rule, alone
}

// unreported returns the number of tokens that the owner has not acknowledged.
func (n *notes) unreported() (tokens int64) {
	for acknowledged, e := range n.all {
		if !acknowledged {
			tokens += e.tokens
		}
	}
	return tokens
}

// isWaiting reports whether the owner must get a report.
func (n *notes) isWaiting() bool { return len(n.fresh) > 0 || n.written > n.acknowledged }

// write puts the fresh notes into a report.
func (n *notes) write() {
	if len(n.fresh) > 0 {
		n.written++
		n.reports = append(n.reports, report{number: n.written, notes: slices.Collect(maps.Values(n.fresh))})
		n.fresh = nil
	}
}

// acknowledge notes the owner's answer to all reports up to a number. The last report stays,
// because the owner may crash before the next copy.
func (n *notes) acknowledge(number uint64) {
	n.acknowledged = max(n.acknowledged, number)
	n.drop(number)
}

// forget drops all reports up to a number. A copy has the charges.
func (n *notes) forget(number uint64) {
	n.acknowledged = max(n.acknowledged, number)
	n.drop(number + 1)
}

// drop drops the reports with lower numbers.
func (n *notes) drop(number uint64) {
	for len(n.reports) > 0 && n.reports[0].number < number {
		for _, e := range n.reports[0].notes {
			n.size -= e.size()
		}
		n.reports = n.reports[1:]
	}
}

// all yields the notes of all reports, and the fresh notes. The key says whether the owner has acknowledged
// the note.
func (n *notes) all(yield func(acknowledged bool, e *note) bool) {
	for _, r := range n.reports {
		for _, e := range r.notes {
			if !yield(r.number <= n.acknowledged, e) {
				return
			}
		}
	}
	for _, e := range n.fresh {
		if !yield(false, e) {
			return
		}
	}
}

// chargeTo charges the note to buckets, with a debt if necessary. Of two charges for a request only
// one counts; see charge.
func (n *note) chargeTo(b buckets, chargeOf func(transport.ID) int64) {
	tokens := n.tokens
	for _, c := range n.charges {
		tokens -= min(c.tokens, chargeOf(c.id))
	}
	b.charge(n, tokens)
}

// receiveReport charges a report to the owner's buckets, but only once. The result is the number
// of tokens.
func (p *partition) receiveReport(r report, b buckets) (tokens int64) {
	if r.number <= p.lastReports[r.from] {
		return 0
	}
	for _, n := range r.notes {
		n.receive(b)
		tokens += n.tokens
	}
	p.lastReports.raise(r.from, r.number)
	return tokens
}

// receive charges the note to the owner's buckets, except for requests that the owner knows. A late
// request may arrive at the same moment, so the request is looked up and remembered in one step.
func (n *note) receive(b buckets) {
	earlier := make(map[transport.ID]int64, len(n.charges))
	for _, c := range n.charges {
		tokens := b.allow(c)
		if _, isRepeated := earlier[c.id]; !isRepeated {
			earlier[c.id] = tokens
		}
	}
	n.chargeTo(b, func(id transport.ID) int64 { return earlier[id] })
}
