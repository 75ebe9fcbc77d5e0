package ownership

import (
	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

func encodeReport(r report, now int64) *pb.Report {
	w := &pb.Report{Number: r.number}
	for _, n := range r.notes {
		w.Notes = append(w.Notes, encodeNote(n, now))
	}
	return w
}

func decodeReport(w *pb.Report, from replica.Incarnation, now int64) (report, error) {
	r := report{from: from, number: w.Number}
	for _, encoded := range w.Notes {
		n, err := decodeNote(encoded, now)
		if err != nil {
			return report{}, err
		}
		r.notes = append(r.notes, n)
	}
	return r, nil
}

func encodeNote(n *note, now int64) *pb.Note {
	w := &pb.Note{
		Rule:   []byte(n.rule.Encoded),
		Digest: &pb.Digest{Hi: n.digest.Hi, Lo: n.digest.Lo},
		Tokens: n.tokens,
		Alone:  limit.EncodeStates(n.alone, now),
	}
	for _, c := range n.charges {
		id := &pb.RequestID{Asker: c.id.Asker, First: c.id.First, Counter: c.id.Counter}
		w.Charges = append(w.Charges, &pb.Charge{Id: id, Tokens: c.tokens})
	}
	return w
}

func decodeNote(w *pb.Note, now int64) (*note, error) {
	rule, err := limit.DecodeRule(w.Rule)
	if err != nil {
		return nil, err
	}
	alone, err := rule.DecodeStates(w.Alone, now)
	if err != nil {
		return nil, err
	}
	n := &note{rule: rule, digest: store.Digest{Hi: w.Digest.GetHi(), Lo: w.Digest.GetLo()}, tokens: w.Tokens, alone: alone}
	for _, c := range w.Charges {
		id := transport.ID{Asker: c.Id.GetAsker(), First: c.Id.GetFirst(), Counter: c.Id.GetCounter()}
		n.charges = append(n.charges, charge{id: id, tokens: c.Tokens})
	}
	return n, nil
}
