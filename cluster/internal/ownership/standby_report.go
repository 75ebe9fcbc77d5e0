package ownership

import (
	"maps"
	"math"
	"slices"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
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
	size         int // the number of notes and charges
}

// report is a list of notes for the owner.
type report struct {
	from   handoff.Incarnation
	number uint64 // from 1 on, for each partition and each replica
	notes  []*note
}

// note has the charges of one key.
type note struct {
	rule    *limit.Rule
	digest  store.Digest
	tokens  int64         // negative if refunds are larger
	alone   []limit.State // for each limit: a bucket with only these charges
	charges []charge      // the newest charges with an id
}

// charge is the charge of one request. note.tokens lacks the charge if the caller was denied.
type charge struct {
	id     transport.ID
	tokens int64
}

// callerDenied is charge.tokens if the caller was denied. The asker can't know how many tokens other replicas gave
// to TakeAtMost. The owner remembers the largest charge of a request, so a denial stays.
const callerDenied = math.MaxInt64

// maxCharges is the number of answers in an owner's memory for each asker.
const maxCharges = 2048

// add adds a charge, or a refund with a negative number of tokens. The id may be zero. With an id
// and 0 tokens, the owner gives back what any replica has charged or will report for the request.
func (n *notes) add(r *store.Request, id transport.ID, tokens int64, t limit.Time) *note {
	e := n.fresh[r.Digest]
	if e == nil {
		if n.fresh == nil {
			n.fresh = map[store.Digest]*note{}
		}
		e = &note{digest: r.Digest}
		n.fresh[r.Digest] = e
		n.size++
	}
	e.add(r.Rule, tokens, t)
	if id.First == 0 {
		return e
	}
	if len(e.charges) >= 2*maxCharges {
		e.charges = slices.Delete(e.charges, 0, maxCharges)
		n.size -= maxCharges
	}
	e.charges = append(e.charges, charge{id, r.Tokens})
	n.size++
	return e
}

// add adds tokens to the note. Under a changed limit all tokens of the note count as new.
func (n *note) add(rule *limit.Rule, tokens int64, t limit.Time) {
	n.tokens += min(tokens, math.MaxInt64-max(n.tokens, 0))
	alone := make([]limit.State, len(rule.Parts)-rule.Penalties)
	for i := range alone {
		switch part := &rule.Parts[i]; {
		case i >= len(n.alone) || !part.SameSpec(&n.rule.Parts[i]):
			alone[i] = part.Charge(limit.State{}, max(n.tokens, 0), t)
		case tokens < 0:
			alone[i] = part.Refund(n.alone[i], -tokens, limit.Receipt{Tokens: -tokens}, t)
		default:
			alone[i] = part.Charge(n.alone[i], tokens, t)
		}
	}
	n.rule, n.alone = rule, alone
}

// waiting returns the tokens of a key in all notes.
func (n *notes) waiting(d store.Digest) (tokens int64) {
	for _, e := range n.all {
		if e.digest == d {
			tokens += e.tokens
		}
	}
	return tokens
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
			n.size -= 1 + len(e.charges)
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

// chargeTo charges the note to buckets, with a debt if necessary, except for requests charged by
// the owner, and requests whose caller was denied.
func (n *note) chargeTo(b buckets, chargeOf func(transport.ID) int64) {
	tokens := n.tokens
	for _, c := range n.charges {
		if earlier := chargeOf(c.id); earlier != callerDenied {
			tokens -= earlier
		} else if c.tokens != callerDenied {
			tokens -= c.tokens
		}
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
		tokens := b.allow(c.id, c.tokens)
		if _, isRepeated := earlier[c.id]; !isRepeated {
			earlier[c.id] = tokens
		}
	}
	n.chargeTo(b, func(id transport.ID) int64 { return earlier[id] })
}
