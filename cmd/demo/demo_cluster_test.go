package main

import (
	"maps"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// numbers returns the numbers of the replicas, such as "1 2 (3)". Replica 3 is being stopped.
func (d *demo) numbers() string {
	var numbers []string
	for _, r := range d.Replicas() {
		number := strings.TrimPrefix(r.Node.Status().Name, "replica-")
		if r.Leaving {
			number = "(" + number + ")"
		}
		numbers = append(numbers, number)
	}
	return strings.Join(numbers, " ")
}

// Replicas remember the ports of lost members, and another demo may get such a port.
func TestEachDemoIsItsOwnCluster(t *testing.T) {
	size.Long(t)
	if a, b := newDemo(t), newDemo(t); a.clusterName == b.clusterName {
		t.Errorf("two demos have the cluster name %q", a.clusterName)
	}
}

// While replicas start, leave, crash and are split, every client gets an answer.
func testChangingReplicas(t *testing.T, d *demo) {
	c := newClient(t, "")
	checkService := func(when string) {
		t.Helper()
		for range 6 {
			if a := c.get(d.balancer.url() + "/test"); a.status != 200 {
				t.Errorf("%s: GET /test = %d, want 200", when, a.status)
			}
		}
	}
	if err := d.Split(); err != nil || !maps.Equal(d.Sides(), map[string]int{"replica-3": 1}) {
		t.Errorf("Split() = %v with the sides %v, want replica-3 alone on side 1", err, d.Sides())
	}
	if name, err := d.Start(t.Context(), ""); err != nil || name != "replica-4" || d.numbers() != "1 2 3 4" || d.Sides()[name] != 0 {
		t.Fatalf("Start() = %q, %v with replicas %s; want replica-4 on side 0, with replicas 1 2 3 4", name, err, d.numbers())
	}
	eventually(t, "the first side has three members", func() bool { return len(d.replicas[3].node.Status().Members) == 3 })
	checkService("during the split")
	d.Heal()
	eventually(t, "the replicas are one cluster", d.hasConverged)

	if err := d.Kill("replica-2"); err != nil || d.numbers() != "1 3 4" {
		t.Fatalf("Kill(replica-2) = %v with replicas %s, want nil with 1 3 4", err, d.numbers())
	}
	checkService("after the crash")
	if err := d.Stop("replica-3"); err != nil || d.numbers() != "1 4 (3)" {
		t.Fatalf("Stop(replica-3) = %v with replicas %s, want nil with 1 4 (3)", err, d.numbers())
	}
	checkService("while a replica leaves")
	for name, want := range map[string]string{"replica-1": "replica-1 has not stopped", "replica-99": "use a name from replica-1 to replica-4"} {
		if _, err := d.Start(t.Context(), name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("starting %s: %v, want %q", name, err, want)
		}
	}
	if name, err := d.Start(t.Context(), "replica-2"); err != nil || name != "replica-2" {
		t.Fatalf("Start(replica-2) = %q, %v; want replica-2", name, err)
	}
	eventually(t, "replica-3 has left", func() bool { return d.numbers() == "1 2 4" })
	eventually(t, "three replicas are one cluster", d.hasConverged)
	checkService("with three replicas again")

	for _, name := range []string{"replica-1", "replica-2"} {
		if err := d.Stop(name); err != nil {
			t.Error(err)
		}
	}
	if err := d.Kill("replica-4"); err != errLastReplica {
		t.Errorf("killing the last replica: %v", err)
	}
	if err := d.Split(); err == nil {
		t.Error("a single replica was split")
	}
	if err := d.Stop("replica-1"); err == nil || !strings.Contains(err.Error(), `"replica-1" isn't running`) {
		t.Errorf("stopping a replica twice: %v", err)
	}
}
