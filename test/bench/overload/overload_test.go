//go:build linux && root

package main

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
)

func TestMain(m *testing.M) {
	child.Main(new(Replica))
	m.Run()
}

// The margins are wide. Replicas that take each other for dead lose about half of the charges, and
// with fixed timeouts they serve dozens of requests to barred keys.
func TestLimitsHoldInAFlood(t *testing.T) {
	p := defaultPlan()
	p.length = 20 * time.Second
	r, err := play(t.Context(), p, shoal, calibrate(), flood)
	if err != nil {
		t.Fatal(err)
	}
	_ = printTable(t.Output(), "flood", []string{shoal}, [][]result{{r}})
	if r.served < int64(p.clients)/2 {
		t.Errorf("only %d requests of %d clients were served", r.served, p.clients)
	}
	if percent(r.lost, r.served) >= 1 || percent(r.extra, r.served) >= 5 {
		t.Errorf("%d charges are lost and %d are extra, for %d requests", r.lost, r.extra, r.served)
	}
	if r.barredServed > 10 {
		t.Errorf("%d requests of used-up or blocked keys were served", r.barredServed)
	}
	if r.takenForDead > 0 {
		t.Errorf("a living replica was taken for dead %d times", r.takenForDead)
	}
}
