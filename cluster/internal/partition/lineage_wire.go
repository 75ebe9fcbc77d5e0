package partition

import (
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
)

// This file converts lineages and decreases to and from protobuf. Times travel as ages.

func encodeLineage(l *talliedLineage, now clock.Instant) *pb.Lineage {
	if l == nil {
		return nil
	}
	age := func(t clock.Instant) int64 { return int64(now.Sub(t)) }
	w := &pb.Lineage{Forgotten: encodeHistory(l.forgotten), HorizonAge: age(l.horizon)}
	if !l.tallies.IsEmpty() {
		w.Base, w.BaseAge = l.tallies.Base, age(l.tallies.Made)
	}
	if b := l.branch; b != nil {
		w.Branch = &pb.Branch{Age: age(b.began), Past: encodeHistory(b.past), LastReports: encodeLastReports(b.lastReports), Tally: l.tallies.Branch}
		for _, term := range b.terms {
			w.Branch.Terms = append(w.Branch.Terms, encodeVersion(term))
		}
	}
	if t := l.trunk; t != nil {
		w.Trunk = &pb.Trunk{History: encodeHistory(t.history), HorizonAge: age(t.horizon), Age: age(t.since), Tally: l.tallies.Trunk}
	}
	return w
}

func decodeLineage(w *pb.Lineage, now clock.Instant) *talliedLineage {
	if w == nil {
		return nil
	}
	at := func(age int64) clock.Instant { return now.Add(-decodeAge(age)) }
	l := &talliedLineage{
		lineage: lineage{forgotten: decodeHistory(w.Forgotten), horizon: at(w.HorizonAge)},
		tallies: store.Tallies{Base: w.Base, Branch: w.Branch.GetTally(), Trunk: w.Trunk.GetTally(), Made: at(w.BaseAge)},
	}
	if b := w.Branch; b != nil {
		l.branch = &branch{began: at(b.Age), past: decodeHistory(b.Past), lastReports: decodeLastReports(b.LastReports)}
		for _, term := range b.Terms {
			l.branch.terms = append(l.branch.terms, decodeVersion(term))
		}
	}
	if t := w.Trunk; t != nil {
		l.trunk = &trunk{history: decodeHistory(t.History), horizon: at(t.HorizonAge), since: at(t.Age)}
	}
	return l
}

func encodeDecreases(all store.Decreases, now clock.Instant) (w []*pb.Lowering) {
	for _, l := range all {
		w = append(w, &pb.Lowering{Rule: l.Rule, Age: int64(now.Sub(l.Time))})
	}
	return w
}

func decodeDecreases(w []*pb.Lowering, now clock.Instant) (all store.Decreases) {
	for _, l := range w {
		all = append(all, store.Decrease{Rule: l.Rule, Time: now.Add(-decodeAge(l.Age))})
	}
	return all
}
