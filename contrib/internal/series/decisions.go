package series

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// withZeros returns counted plus a count of 0 for each possible combination of path and outcome that a
// rule doesn't have yet. Prometheus's rate() and increase() need two samples. If a series first appeared
// with the value 1, at its first denial, they would miss that denial.
func withZeros(counted []cluster.DecisionCount) []cluster.DecisionCount {
	var all []cluster.DecisionCount
	exists := map[cluster.DecisionCount]bool{}
	add := func(d cluster.DecisionCount) {
		labels := cluster.DecisionCount{Rule: d.Rule, Path: d.Path, Outcome: d.Outcome}
		if !exists[labels] {
			exists[labels] = true
			all = append(all, d)
		}
	}
	for _, d := range counted {
		add(d)
	}
	for _, d := range counted {
		for path := bucket.PathLocal; isKnown(path); path++ {
			for _, outcome := range outcomesOf(path) {
				add(cluster.DecisionCount{Rule: d.Rule, Path: path, Outcome: outcome})
			}
		}
	}
	return all
}

func isKnown(path bucket.Path) bool {
	_, err := path.MarshalText()
	return err == nil
}

func outcomesOf(path bucket.Path) []cluster.Outcome {
	switch path {
	case bucket.PathOff, bucket.PathExempt:
		return []cluster.Outcome{cluster.Allowed}
	case bucket.PathCached:
		return []cluster.Outcome{cluster.Denied, cluster.WouldDeny}
	}
	return []cluster.Outcome{cluster.Allowed, cluster.Denied, cluster.WouldDeny}
}
