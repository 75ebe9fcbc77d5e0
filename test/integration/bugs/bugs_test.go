package bugs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const root = "../../.."

// bug replaces a text that a file has exactly once.
type bug struct {
	name          string
	file          string
	before, after string
	pkg, test     string // catch the bug; test is the argument of go test -run, and may have further flags
}

const ownership, partition = "cluster/internal/ownership/", "cluster/internal/partition/"

var bugs = []bug{
	{
		"the end of an override reaches no other replica", "cluster/internal/overrides/overrides.go",
		`!ok || supersedes(o, known.Override)`, `!ok`,
		"test/sim", "TestBudgets/crash-loop -count=5 -failfast",
	},
	{
		"a takeover takes 6 s", partition + "partition.go",
		"p.nextClaimAt = 0\n\tp.confirmProgress", "if p.freshness == current {\n\t\tp.nextClaimAt = p.now.Add(5e9)\n\t}\n\tp.confirmProgress",
		"test/sim", "TestBudgets/power-loss",
	},
	{
		"a turn is booked beyond the window that pays for it", "internal/store/turns.go",
		"int64(delay) >= k.timeLeftInWindows(t)", "k.timeLeftInWindows(t) < 0",
		"test/cluster", "TestRandomWaitersKeepTheLimit",
	},
	{
		"a cancelled turn in the middle is refunded", "internal/store/turns.go",
		"!isLastTurn(b.before, r.Tokens, -age, t)", "!isLastTurn(b.before, r.Tokens, time.Hour, t)",
		"test/cluster", "TestImpatientCallersKeepTheProviderBusy",
	},
	{
		"a window begins after its late charges", "internal/limit/fixed_window.go",
		"end = min(end, lateEnd)", "_ = lateEnd",
		"test/cluster", "TestBooksAfterOneFault/owner_frozen_for_5_s -count=20 -failfast", // 4 of 10 runs notice it
	},
	{
		"buckets take twice MaxMemory", "internal/store/room.go",
		"int64(s.maxBytes-bytes)", "int64(2*s.maxBytes-bytes)",
		"test/sim", "TestRegressions/a_paused_replica_without_room",
	},
	{
		"late charges ignore the refill", "internal/store/late_charge.go",
		"if current.HasLimit(b.part) {", "if tokens = min(3*b.part.Spec.Burst, 2*tokens); false {",
		"test/sim", "TestBudgets/silent-owner",
	},
	{
		"the standby denies everything", ownership + "degraded.go",
		"o.Store.DecideFromCopy(r, now, v)", "*v = store.Verdict{Reason: store.ByLimit, RetryAfter: 1e9}",
		"test/sim", "TestBudgets/silent-owner",
	},
	{
		"a local share reports its denials as charges", "cluster/internal/routing/policy.go",
		"if v.Charged > 0 {\n\t\t\trt.Ownership.RecordCharge(&r, id, v.Charged, now)", "if true {\n\t\t\trt.Ownership.RecordCharge(&r, id, r.Tokens, now)",
		"test/sim", "TestBudgets/all-silent",
	},
	{
		"a degraded decision leaves a goroutine behind", "cluster/internal/routing/policy.go",
		"\tswitch policy {", "\tgo func() {\n\t\tfor rt.IsRunning() {\n\t\t\ttime.Sleep(time.Second)\n\t\t}\n\t}()\n\tswitch policy {",
		"test/sim", "TestBudgets/all-silent",
	},
	{
		"each allowance is twice as large", "cluster/internal/slack/slack.go",
		"allowance := t.members", "allowance := 2 * t.members",
		"test/sim", "TestRegressions/a_short_deadline",
	},
	{
		"the standby never denies", ownership + "degraded.go",
		"v.Degraded = true", "v.Degraded, v.Allowed = true, true",
		"test/sim", "TestBudgets/silent-owner",
	},
	{
		"the standby doesn't report to the owner", ownership + "degraded.go",
		"if isCharge && v.Charged > 0 {", "if false {",
		"test/sim", "TestBudgets/silent-owner",
	},
	{
		"reports are charged twice", partition + "reports.go",
		"p.Store.Charge(e, e.Owed(p.rememberCharge), p.now)", "owed := e.Owed(p.rememberCharge)\nfor range 2 { p.Store.Charge(e, owed, p.now) }",
		"test/sim", "TestBudgets/silent-owner",
	},
	{
		"a local share is the whole limit", "cluster/internal/routing/policy.go",
		"r.Rule.Share(max(1, rt.Members.Size()))", "r.Rule.Share(1)",
		"test/sim", "TestBudgets/all-silent",
	},
	{
		"a local share isn't reported to the owner", "cluster/internal/routing/policy.go",
		"if v.Charged > 0 {", "if false {",
		"test/sim", "TestBudgets/all-silent",
	},
	{
		"a short deadline gets the failure policy", "cluster/internal/routing/decide.go",
		"if a.result == silent {", "if a.result != decided {",
		"test/sim", "TestRegressions/a_short_deadline",
	},
	{
		"the standby gets no changes", partition + "copies.go",
		"return t.partitions[i].standby.replica != 0", "return false",
		"test/sim", "TestBudgets/power-loss",
	},
	{
		"a transfer has no buckets", partition + "transfer.go",
		"m.bucketCopy = p.wholeCopy()", "m.bucketCopy = p.wholeCopy()\n\tm.buckets = nil",
		"test/sim", "TestBudgets/^deploy",
	},
	{
		"a transfer drops blocks", "internal/store/copy.go",
		"&& !isShared(e.id) {", "&& !isShared(e.id) && s.specOf(e).Spec != blockPart.Spec {",
		"test/sim", "TestBudgets/^deploy",
	},
	{
		"a replica without room accepts a transfer", partition + "transfer.go",
		"case m.isLastResort:", "case true:",
		"test/sim", "TestBudgets/small-replica",
	},
	{
		"the buckets of the other side of a split are dropped", partition + "siblings.go",
		"\t\tp.merge(&s)", "\t\ts.buckets = nil\n\t\tp.merge(&s)",
		"test/sim", "TestBudgets/split -measure=3",
	},
	{
		"a second owner acknowledges a copy that it ignores", partition + "copies.go",
		"return otherOwner", "return 0",
		"cluster/internal/partition", "TestRandomScripts/a_split",
	},
	{
		"a standby drops the sibling on which its owner counts", partition + "confirm.go",
		"return m.isStandby && !p.history().contains(s.position)", "return false",
		"cluster/internal/partition", "TestRandomScripts/a_split",
	},
	{
		"the reports in a sibling are charged again", partition + "siblings.go",
		"p.lastReports.Raise(reporter, number)", "_, _ = reporter, number",
		"cluster/internal/partition", "TestRandomScripts",
	},
	{
		"a sum ignores refunds and resets", partition + "sum.go",
		"sum.usage.Buckets, sum.since,", "sum.usage.Buckets, clock.Never,",
		"cluster/internal/partition", "TestRandomDecreases",
	},
	{
		"a sum adds a report that both sides have charged", partition + "sum.go",
		"!ok || from.mayShareReport(onto)", "!ok",
		"cluster/internal/partition", "TestRandomSplits",
	},
	{
		"a sum adds a retry that both sides have charged", "cluster/internal/routing/forward.go",
		"f.request.IsRetry = ex, true", "f.request.IsRetry = ex, false",
		"test/sim", "TestRegressions/two_owners_charged",
	},
	{
		"a sum adds a report of what a slow owner has charged", "cluster/internal/routing/hedge.go",
		"if first != nil &&", "if false && first != nil &&",
		"test/cluster", "TestSlowSideInventsNoCharge/the_askers_report",
	},
	{
		"a sum adds a term that the trunk has", partition + "sum.go",
		" && !slices.ContainsFunc(b.terms, t.history.hasTerm)", "",
		"cluster/internal/partition", "TestRandomSplits",
	},
	{
		"a sum takes an evicted base for an empty one", partition + "lineage.go",
		"l.branch, l.trunk, tallies = nil, nil, store.Tallies{}", "tallies = store.Tallies{}",
		"cluster/internal/partition", "TestRandomSplits",
	},
	{
		"a sum is lost after a snapshot of the other side", partition + "merged_lineage.go",
		"case m.bringsSnapshots(), slices.ContainsFunc(m.theirs.history, isNew):", "case false && slices.ContainsFunc(m.theirs.history, isNew):",
		"cluster/internal/partition", "TestRandomSums",
	},
	{
		"a loss isn't logged", ownership + "loss.go",
		`o.Log.Warn(message`, `o.Log.Debug(message`,
		"test/sim", "TestRegressionsWithLostCopies/no_log",
	},
	{
		"the standby is in the zone of the owner", "ring/standby.go",
		`!isKnown || name == ""`, "!isKnown || true",
		"test/sim", "TestBudgets/zone-crash",
	},
	{
		"the standby is in the zone of the owner, also after a leave", "ring/standby.go",
		`!isKnown || name == ""`, "!isKnown || true",
		"test/sim", "TestZoneCrashesWhileAnotherShrinks",
	},
	{
		"a loss isn't counted", ownership + "loss.go",
		"o.losses.count++", "",
		"test/sim", "TestRegressionsWithLostCopies/no_log",
	},
	{
		"a silent connection for calls stays", "transport/calls.go",
		"\tc.hangUp()", "",
		"test/sim", "TestBudgets/forgotten-streams",
	},
	{
		"a replica counts alone without a warning", "cluster/internal/membership/discovery_error.go",
		`Log.Warn("found no other`, `Log.Debug("found no other`,
		"test/sim", "TestOtherPromises/an_outsider",
	},
	{
		"a retired secret opens snapshots", "cluster/snapshots.go",
		"port.DeriveKey(secret, c.Cluster, purpose)", "port.DeriveKey(secret[:0], c.Cluster, purpose)",
		"test/sim", "TestOtherPromises/the_storage",
	},
	{
		"calendars keep the wall clock of the start", "cluster/node.go",
		"n.store.SetEpoch(epoch, now)", "",
		"test/sim", "TestOtherPromises/calendars",
	},
	{
		"a crash loop has no probation", "cluster/internal/membership/probation.go",
		`member.onProbation = !hasBuckets`, `member.onProbation = !hasBuckets && false`,
		"test/sim", "TestBudgets/crash-loop",
	},
	{
		"a failed restore isn't repeated", "cluster/internal/snapshots/restore.go",
		"return s.loadPending(ctx) }", "return true }",
		"test/sim", "TestCrashAfterFailedRestore",
	},
	{
		"a transfer can overtake a claim", "cluster/internal/handoff/receive.go",
		"p.version, p.fence, p.claim = m.Version, m.Version, nil", "p.version, p.claim = m.Version, nil",
		"cluster/internal/handoff", "TestScenarios -failfast",
	},
	{
		"refunds return double", "internal/limit/change.go",
		"return Bucket{b.Part, b.Part.Refund(b.State, -n, r, t)}", "r.Tokens *= 2\nreturn Bucket{b.Part, b.Part.Refund(b.State, -2*n, r, t)}",
		"test/integration/stress", "TestRealClock",
	},
	{
		"refunds ignore their age", "internal/limit/change.go",
		"return Bucket{b.Part, b.Part.Refund(b.State, -n, r, t)}", "r.Age = 0\nreturn Bucket{b.Part, b.Part.Refund(b.State, -n, r, t)}",
		"test/integration/stress", "TestRealClock",
	},
	{
		"refunds ignore the half of their window", "internal/limit/halves.go",
		"if r.Halves.isSecond(i) {\n\t\tr.Age +=", "if false {\n\t\tr.Age +=",
		"test/integration/stress", "TestTickingClock -count=5 -failfast",
	},
	{
		"a sliding window forgets the previous one", "internal/limit/sliding_window.go",
		"previous: min(w.Count, max(0, p.current-(n-1)*w.Count)),", "",
		"test/integration/stress", "TestRealClock",
	},
	{
		"Close hands nothing over and times out", "cluster/close.go",
		"err := n.handOver(ctx)", "err := context.DeadlineExceeded",
		"test/integration/stress", "TestRealClock",
	},
}

// apply returns the text of the file with the bug.
func (b bug) apply(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, b.file))
	if err != nil {
		t.Fatalf("the bug no longer fits the code: %v", err)
	}
	if n := strings.Count(string(text), b.before); n != 1 {
		t.Fatalf("the bug no longer fits the code: %s has this text %d times instead of once:\n%s", b.file, n, b.before)
	}
	return strings.Replace(string(text), b.before, b.after, 1)
}

func TestBugsFitTheCode(t *testing.T) {
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) { b.apply(t) })
	}
}
