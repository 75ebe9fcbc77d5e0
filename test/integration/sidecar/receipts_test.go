//go:build programs

package sidecar

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

type charge struct {
	rule, key string
	Receipt   string
	Free      bool
}

func (s *sidecar) take(t *testing.T, rule, key string, cost int64) charge {
	t.Helper()
	c := charge{rule: rule, key: key}
	if status := s.call(t, "/take", fmt.Sprintf(`{"rule": %q, "key": %q, "cost": %d}`, rule, key, cost), &c); status != http.StatusOK {
		t.Fatalf("status of /take = %d, want 200", status)
	}
	return c
}

func (s *sidecar) settle(t *testing.T, c charge, cost int64, wantStatus int) {
	t.Helper()
	var problem struct{ Detail string }
	body := fmt.Sprintf(`{"rule": %q, "key": %q, "receipt": %q, "cost": %d}`, c.rule, c.key, c.Receipt, cost)
	if status := s.call(t, "/settle", body, &problem); status != wantStatus {
		t.Errorf("POST /settle %s = %d %s, want %d", body, status, problem.Detail, wantStatus)
	}
}

func (s *sidecar) checkUsed(t *testing.T, rule, key string, want int64) {
	t.Helper()
	if used := s.used(t, rule, key); used != want {
		t.Errorf("%s has used %d tokens of %s, want %d", key, used, rule, want)
	}
}

// One sidecar issues the receipts, and the other settles them.
func TestReceiptsAcrossSidecars(t *testing.T) {
	sidecars := startSidecars(t, 2, "rules: {quota: 10000/day fixed, window: 1000/2 seconds fixed}")
	a, b := sidecars[0], sidecars[1]
	operators := startNode(t, "127.0.0.1:0", a.gossip)
	program.AwaitTrue(t, "three members", func() bool { return operators.Ready() && len(operators.Status().Members) == 3 })

	t.Run("any owner", func(t *testing.T) {
		for i := range 20 {
			c := a.take(t, "quota", fmt.Sprint("user ", i), 500)
			damaged := c
			damaged.Receipt = c.Receipt[1:]
			b.settle(t, damaged, 0, http.StatusBadRequest)
			b.settle(t, c, 10, http.StatusOK)
			b.settle(t, c, 0, http.StatusConflict)
			a.settle(t, c, 10, http.StatusConflict) // a retry at another sidecar
			a.checkUsed(t, "quota", c.key, 10)
		}
	})

	t.Run("the end of a window", func(t *testing.T) {
		early := a.take(t, "window", "ann", 900)
		program.AwaitTrue(t, "the next window", func() bool { return a.used(t, "window", "ann") == 0 })
		// The debt keeps the bucket in use for many windows, however slow the machine is.
		late := a.take(t, "window", "ann", 1)
		b.settle(t, late, 100_000, http.StatusOK)
		b.settle(t, early, 0, http.StatusOK)
		if used := a.used(t, "window", "ann"); used == 0 || used%1000 != 0 {
			t.Errorf("after a refund for an earlier window, %d tokens are used, want whole windows of 1000", used)
		}
	})

	t.Run("the kill switch", func(t *testing.T) {
		awaitSwitch := func(isOff bool) {
			for _, s := range sidecars {
				program.AwaitTrue(t, "the kill switch at "+s.api, func() bool { return s.take(t, "quota", "probe", 0).Free == isOff })
			}
		}
		cheap := a.take(t, "quota", "bob", 500)
		dear := a.take(t, "quota", "eve", 500)
		setup.Must(t, operator.Change(operators, nil, "mode off"))
		awaitSwitch(true)
		free := a.take(t, "quota", "joe", 500)
		b.settle(t, cheap, 10, http.StatusOK)
		b.settle(t, dear, 700, http.StatusOK)
		setup.Must(t, operator.EndAll(operators))
		awaitSwitch(false)
		b.settle(t, free, 700, http.StatusOK)
		for key, want := range map[string]int64{"bob": 10, "eve": 700, "joe": 0} {
			a.checkUsed(t, "quota", key, want)
		}
	})
}
