package formats_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/golden"
	"github.com/shoal-dev/shoal/test/sim"
)

// A node restores the usage under each algorithm, a block and an override from frozen snapshots. That
// also takes the same keys from the secret, the same partitions, and the same names of files.
func TestGoldenSnapshot(t *testing.T) {
	saved := golden.Path(t, "snapshot.v1", func(dir string) error {
		synctest.Test(t, func(t *testing.T) { saveSnapshot(sim.New(t), dir) })
		return nil
	})
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(saved)); err != nil {
		t.Fatal(err)
	}
	sim.Run(t, func(s *sim.Cluster) {
		t, node := s.T, startWithSnapshots(s, dir, sampleTime)
		for _, sample := range samples {
			d, err := node.Peek(t.Context(), bucket.MustRule(sample.name, sample.text), "alice", 0)
			if err != nil || d.Remaining != sample.remaining || d.ResetAfter.Round(time.Second).String() != sample.reset {
				t.Errorf("%s: %d left and full after %v, want %d and %s: %v", sample.name, d.Remaining, d.ResetAfter, sample.remaining, sample.reset, err)
			}
		}
		login := bucket.MustRule("login", "5/hour")
		if usage, err := node.Usage(t.Context(), login, "mallory"); err != nil || usage.BlockedFor != 24*time.Hour+secondCharge-sampleTime {
			t.Errorf("the blocked key has %+v, %v", usage, err)
		}
		if all := node.Overrides(); len(all) != 1 || all[0].Note != "a note" || all[0].By != "operator" {
			t.Errorf("Overrides() = %+v, want one, by operator and with its note", all)
		}
		if limits := node.InForce(login, "bob").Limits(); limits[0].Count != 2 {
			t.Errorf("the changed rule has %v", limits)
		}
	})
}

func saveSnapshot(s *sim.Cluster, dir string) {
	node := startWithSnapshots(s, dir, 0)
	charge := func(tokens int64) {
		for _, sample := range samples {
			node.MustTake(bucket.MustRule(sample.name, sample.text), "alice", tokens)
		}
	}
	charge(4)
	time.Sleep(secondCharge)
	charge(3)
	ctx, login := s.Context(), bucket.MustRule("login", "5/hour")
	_, err := node.Override(ctx, cluster.Override{Rule: "login", Key: "bob", Change: "2/hour", Until: time.Now().Add(bucket.Week), By: "operator", Note: "a note"})
	if err := errors.Join(err, node.Block(ctx, login, "mallory", 24*time.Hour), node.Close()); err != nil {
		s.Fatal(err)
	}
}

// startWithSnapshots returns a lone replica when it is ready, at a time after midnight.
func startWithSnapshots(s *sim.Cluster, dir string, at time.Duration) *sim.Replica {
	time.Sleep(time.Until(midnight.Add(at - time.Minute)))
	r := s.Start(1, func(c *cluster.Config) {
		c.Cluster, c.Snapshots = "golden", cluster.Dir(dir)
		c.Secret, c.Insecure = []byte("6f1c0d7be25a48f39c84e7d1b05a2f63"), false
	})[0]
	s.Settle()
	time.Sleep(time.Until(midnight.Add(at)))
	return r
}
