package slack

import (
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

// In each case a Take of one token would be admitted, but for what has happened before.
func TestWhatEndsAnAllowance(t *testing.T) {
	rule, other := bucket.MustRule("api", "100/hour; slack 10"), bucket.MustRule("api", "50/hour; slack 10")
	for name, happen := range map[string]func(*Table, *store.Request){
		"it is a Peek":                 func(_ *Table, r *store.Request) { r.Op = store.Peek },
		"the replica is leaving":       func(table *Table, _ *store.Request) { table.config.IsLeaving = func() bool { return true } },
		"a report under another limit": func(table *Table, r *store.Request) { table.Admit(take(other, r.Digest, 1), 1) },
		"only a standby sees plenty": func(table *Table, r *store.Request) {
			table.Observe(r, store.Verdict{ResetAfter: time.Hour}, 1, 1)
			table.Observe(r, store.Verdict{Allowed: true, Remaining: 100, Degraded: true}, 2, 2)
		},
	} {
		table, r := newTable(1, 1), take(rule, store.Digest{}, 1)
		happen(table, r)
		if table.Admit(r, 3) != nil {
			t.Errorf("%s: Admit() returned a report, want nil", name)
		}
	}
}

// A charge that Settle has raised at the owner is larger than its report.
func TestReportGivesBackOnlyItsTokens(t *testing.T) {
	table := newTable(1, 1)
	report := table.Admit(take(bucket.MustRule("api", "100/hour; slack 10"), store.Digest{}, 2), 1)
	if table.Withdraw(report, 3) || !table.Withdraw(report, 2) {
		t.Errorf("want Withdraw(3) to fail and Withdraw(2) to succeed; the report has %d tokens left", report.tokens)
	}
}

// A refund can come just before or just after the owner's answer to its charge.
func TestOnConfirmIsCalledOnce(t *testing.T) {
	table, calls := newTable(1, 1), 0
	report := table.Admit(take(bucket.MustRule("api", "100/hour; slack 10"), store.Digest{}, 2), 1)
	table.OnConfirm(report, func(Outcome) { calls++ })
	table.Confirm(allReports(table)[0], store.Verdict{Allowed: true}, 1, 2)
	if table.OnConfirm(report, func(Outcome) { calls++ }); calls != 2 {
		t.Errorf("%d of 2 callbacks have run", calls)
	}
}

func TestReportForAnOwnerThatIsNoMemberLeaves(t *testing.T) {
	table := newTable(2, 2, 3)
	if isDue := table.dueInTick(0); isDue(&Report{}) || !isDue(&Report{openedAt: table.config.Now().Add(-2 * tick)}) {
		t.Error("want a report to be due after one round of ticks, and no earlier")
	}
}
