package dashboard

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

func TestSlackWidensTheBound(t *testing.T) {
	for _, tt := range []struct {
		on                       bool
		slack, burst, afterCrash int64
	}{
		{false, 0, 40, 0},
		{true, 20, 60, 3 * (10 + 10)}, // for each user, one allowance too many and one forgotten
	} {
		l, err := newLoad(nil, loadForm{Users: 3, Rate: 1, Limit: "40/second", Slack: tt.on}, 0)
		setup.Must(t, err)
		ob := l.tally.Load().overshootBound
		ob.recordMembershipChange(promise.Facts{Starts: 1, Vanished: 1, Replicas: 2})
		if most, _ := ob.maxOvershoot(time.Second); l.rule.Slack() != tt.slack || l.bound.Burst != tt.burst || most != tt.afterCrash {
			t.Errorf("slack %d, burst %d, %d over after a crash; want %+v", l.rule.Slack(), l.bound.Burst, most, tt)
		}
	}
}

func TestShareWithoutWait(t *testing.T) {
	replica := func(d ...cluster.DecisionCount) replicaState {
		return replicaState{metrics: cluster.Metrics{Decisions: d}}
	}
	o := observation{replicas: []replicaState{
		replica(cluster.DecisionCount{Rule: "a", Path: bucket.PathLocal, Count: 1}, cluster.DecisionCount{Rule: "a", Path: bucket.PathSlack, Count: 3}),
		replica(cluster.DecisionCount{Rule: "a", Path: bucket.PathCached, Count: 2}, cluster.DecisionCount{Rule: "a", Path: bucket.PathForwarded, Count: 2}),
		replica(cluster.DecisionCount{Rule: "b", Path: bucket.PathStandby, Count: 5}),
	}}
	for rule, want := range map[string]float64{"a": 0.75, "b": 0, "unused": 0} {
		if got := o.localDecisionShare(rule); got != want {
			t.Errorf("rule %s: %v, want %v", rule, got, want)
		}
	}
}
