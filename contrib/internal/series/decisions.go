package series

import "github.com/shoal-dev/shoal/cluster"

// withZeros returns the counts of all possible paths and outcomes for each rule in the list. A
// series that appeared with its first denial would hide that denial from rate() and increase().
func withZeros(counted []cluster.Decisions) []cluster.Decisions {
	var all []cluster.Decisions
	exists := map[cluster.Decisions]bool{}
	add := func(d cluster.Decisions) {
		labels := cluster.Decisions{Rule: d.Rule, Path: d.Path, Outcome: d.Outcome}
		if !exists[labels] {
			exists[labels] = true
			all = append(all, d)
		}
	}
	for _, d := range counted {
		add(d)
	}
	for _, d := range counted {
		for path := cluster.Path(0); path.String() != "unknown"; path++ {
			for _, outcome := range outcomesOf(path) {
				add(cluster.Decisions{Rule: d.Rule, Path: path, Outcome: outcome})
			}
		}
	}
	return all
}

func outcomesOf(path cluster.Path) []cluster.Outcome {
	switch path {
	case cluster.PathOff, cluster.PathExempt:
		return []cluster.Outcome{cluster.Allowed}
	case cluster.PathCached:
		return []cluster.Outcome{cluster.Denied, cluster.WouldDeny}
	}
	return []cluster.Outcome{cluster.Allowed, cluster.Denied, cluster.WouldDeny}
}
