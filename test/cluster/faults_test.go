package cluster_test

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var makeFaults = flag.Bool("faults", false, "put faults into the code, one after the other, and check that the tests find each fault; takes minutes")

// fault is a wrong change of the code, and the test that must fail then.
type fault struct {
	name          string
	test          string // the argument of go test -run
	file          string
	before, after string
}

var faults = []fault{
	{
		"a repeated request is decided again", "TestGuarantees/broken_streams_and_late_messages",
		"transport/server_stream.go", "if known := h.find(c.ID.Counter); known != nil {", "if known := h.find(c.ID.Counter); known != nil && now < 0 {",
	},
	{
		"the asker waits for a new owner that gossip hasn't announced", "TestClusterEqualsOneReplica/graceful",
		"cluster/question.go", "if isStranger && !mayStandIn {", "if isStranger && false {",
	},
	{
		"a local share isn't reported to the owner", "TestGuarantees/all_replicas_are_silent",
		"cluster/policy.go", "if v.Charged > 0 {", "if v.Charged > 0 && now < 0 {",
	},
	{
		"the standby doesn't report to the owner", "TestGuarantees/silent_owner",
		"cluster/internal/ownership/standby_decide.go", "o.unnoted = append(o.unnoted, c)", "",
	},
	{
		"the owner charges a report twice", "TestGuarantees/(busy|silent|split)",
		"cluster/internal/ownership/standby_report.go", "if r.number <= ", "if r.number < ",
	},
	{
		"the standby gets no changes", "TestBucketsOutliveTheirOwner/kill$",
		"cluster/internal/ownership/standby_copy.go", "return o.partitions[i].standby.replica != 0", "return false",
	},
	{
		"the standby never hears of a refund", "TestBucketsOutliveTheirOwner/kill$",
		"internal/store/replace.go", "switch {\n\tcase r.part == nil:", "switch {\n\tcase r.part == nil && now > 0:\n\t\treturn e\n\tcase r.part == nil:",
	},
	{
		"a transfer has no buckets", "TestBucketsOutliveTheirOwner/leave$",
		"cluster/internal/ownership/transfer.go", "err := p.install(s, ", "s.buckets = nil\n\terr := p.install(s, ",
	},
	{
		"a former owner keeps a second bucket after a split", "TestGuarantees/split",
		"cluster/internal/ownership/transfer.go", "return b.merge(s.buckets)", "return nil",
	},
	{
		"a bucket that isn't full is dropped", "TestClusterEqualsOneReplica/graceful",
		"internal/store/sweep.go", "return e.full <= now", "return e.full <= now+1e9",
	},
	{
		"a denial is repeated after a refund", "TestRefundsEndDenials",
		"cluster/change.go", "q.node.denials.Remove(q.request.Digest, q.node.now())", "",
	},
	{
		"a timer runs in an idle replica", "TestIdleStandaloneReplica",
		"cluster/node.go", "idle.Repeat(", "for idle.Sleep(n.ctx, time.Second) {\n\t\ts.Sweep(n.now())\n\t}\n\tidle.Repeat(",
	},
}

// put returns the text of the file with the fault.
func (f fault) put(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", f.file))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), f.before); n != 1 {
		t.Errorf("%s: %s has %d times, not once:\n%s", f.name, f.file, n, f.before)
	}
	return strings.Replace(string(text), f.before, f.after, 1)
}

func TestFaultsCanBeMade(t *testing.T) {
	for _, f := range faults {
		f.put(t)
	}
}

func TestFaultsAreFound(t *testing.T) {
	if !*makeFaults {
		t.Log("only with -faults; TestFaultsCanBeMade checks that the faults fit the code")
		return
	}
	for _, f := range faults {
		t.Run(strings.ReplaceAll(f.name, " ", "_"), func(t *testing.T) {
			t.Parallel()
			f.find(t)
		})
	}
}

// find runs the test of a fault in a program that has the fault.
func (f fault) find(t *testing.T) {
	dir := t.TempDir()
	original, err := filepath.Abs(filepath.Join("../..", f.file))
	if err != nil {
		t.Fatal(err)
	}
	changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{changed: f.put(t), overlay: string(list)} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.CommandContext(t.Context(), "go", "test", "-count=3", "-failfast", "-vet=off", "-timeout=5m", "-overlay="+overlay, "-run=^"+f.test, ".", "-seeds=3").CombinedOutput()
	if err == nil {
		t.Errorf("%s passes", f.test)
	} else if !strings.Contains(string(out), "--- FAIL: Test") {
		t.Errorf("%s doesn't fail, but: %v\n%s", f.test, err, out)
	}
}
