package dashboard

import (
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// settledCluster returns an observation of three replicas that agree.
func settledCluster() (o observation) {
	names := []string{"replica-1", "replica-2", "replica-3"}
	for i, name := range names {
		s := cluster.Status{Name: name, TableHash: 9, Ownership: cluster.OwnershipStatus{Owned: 341 + i/2}}
		for _, member := range names {
			s.Members = append(s.Members, cluster.Member{Name: member, Self: member == name})
		}
		r := Replica{Node: new(cluster.Node), Number: i + 1}
		o = append(o, replicaState{Replica: r, metrics: cluster.Metrics{Members: 3}, status: s, assignedPartitions: s.Ownership.Owned})
	}
	return o
}

func TestSettled(t *testing.T) {
	if o := settledCluster(); !o.hasConverged() || !o.isOneCluster() {
		t.Error("settled() && united() = false, want true")
	}
	for name, change := range map[string]func(observation){
		"a partition that has to come":  func(o observation) { o[0].assignedPartitions++ },
		"a partition that has to leave": func(o observation) { o[0].status.Ownership.Owned++ },
		"a partition without an owner":  func(o observation) { o[0].status.Ownership.Owned--; o[0].assignedPartitions-- },
		"another table":                 func(o observation) { o[1].status.TableHash = 8 },
		"an unknown member":             func(o observation) { o[1].metrics.Members = 2 },
		"a leaving replica":             func(o observation) { o[2].Leaving = true },
		"a replica on the wrong side":   func(o observation) { o[2].Side = 1 },
	} {
		o := settledCluster()
		change(o)
		if o.hasConverged() {
			t.Errorf("settled() with %s = true, want false", name)
		}
	}
}

func TestSplitIsNotWhole(t *testing.T) {
	o := settledCluster()
	o[2].Side, o[2].metrics.Members, o[2].status.Ownership.Owned, o[2].assignedPartitions = 1, 1, 1024, 1024
	o[0].metrics.Members, o[1].metrics.Members = 2, 2
	o[0].status.Ownership.Owned, o[0].assignedPartitions = 1024-341, 1024-341
	if !o.hasConverged() || !o.isSplit() || o.isOneCluster() {
		t.Errorf("settled: %v, split: %v, whole: %v", o.hasConverged(), o.isSplit(), o.isOneCluster())
	}
}

func TestForced(t *testing.T) {
	last := settledCluster()
	last[1].status.Ownership.Forced = 5
	o := slices.Clone(last)
	if o.hasTakeoverSince(last) {
		t.Error("forced without a change")
	}
	o[1].status.Ownership.Forced = 6
	if !o.hasTakeoverSince(last) {
		t.Error("hasTakeoverSince() = false, want true")
	}
}

func TestEffects(t *testing.T) {
	e := newPendingEffects()
	e.expect(time.Second, "removed", func(o observation) bool { return !o.listsAsMember("replica-3") })
	e.expect(time.Second, "never", func(o observation) bool { return o.hasReplica("replica-9") })
	if got := e.takeCompleted(settledCluster(), 2*time.Second); got != nil {
		t.Errorf("completed effects = %q, want none yet", got)
	}
	o := settledCluster()[:2]
	for i := range o {
		o[i].status.Members = o[i].status.Members[:2]
	}
	if got := e.takeCompleted(o, 2300*time.Millisecond); !slices.Equal(got, []string{"removed, after 1.3 s"}) {
		t.Errorf("completed effects = %q, want only the removal, after 1.3 s", got)
	}
	if got := e.takeCompleted(o, 2*time.Minute); got != nil || len(e.waiting) != 0 {
		t.Errorf("%v, and %d effects are still expected", got, len(e.waiting))
	}
	for range 2 * maxEffects {
		e.expect(0, "", nil) // never blocks
	}
}

// The page shows ended replicas, so that the user can start them again.
func TestStatuses(t *testing.T) {
	killed := false
	o := settledCluster()
	o[0].metrics.Ready = true
	o[1].Leaving = true
	o[0].Killed = func() bool { return false }
	o[1].Killed = o[0].Killed
	o[2].Killed = func() bool { return killed }
	s := statuses{}
	check := func(when string, o observation, want ...string) {
		t.Helper()
		var states []string
		for _, r := range s.refresh(o) {
			states = append(states, r.State)
		}
		if !slices.Equal(states, want) {
			t.Errorf("%s: %q, want %q", when, states, want)
		}
	}
	check("at first", o, "ready", "leaving", "joining")
	killed = true
	check("later", o[:1], "ready", "stopped", "killed")
	check("still later", o[:1], "ready", "stopped", "killed")
	o[1].Leaving = false
	check("started again", o[:2], "ready", "joining", "killed")
}

func TestOldEventsAreRemoved(t *testing.T) {
	var e events
	if e.after(0) != nil {
		t.Error("events at the start")
	}
	for range maxEvents + 5 {
		e.add(1500*time.Millisecond, "kill", "text")
	}
	all := e.after(0)
	if len(all) != maxEvents || all[0] != (event{6, 1500, "kill", "text"}) {
		t.Errorf("%d events, the first is %+v", len(all), all[0])
	}
	if rest := e.after(maxEvents + 3); len(rest) != 2 || len(e.after(maxEvents+5)) != 0 {
		t.Errorf("%d events after the last but two", len(rest))
	}
}
