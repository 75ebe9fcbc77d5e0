package processes

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

func TestMain(m *testing.M) {
	child.Main(new(Server))
	os.Exit(m.Run())
}

// Server is a replica with one more method.
type Server struct{ replica.Server }

// ChargeOwnKey takes a token from a key that this replica owns.
func (s *Server) ChargeOwnKey(limit string, _ *child.None) error {
	rule := bucket.MustRule("quota", limit)
	for i := 0; ; i++ {
		if key := fmt.Sprint(i); s.Node.Locate(rule, key).Assigned == s.Node.Status().Name {
			_, err := s.Node.Take(context.Background(), rule, key, 1)
			return err
		}
	}
}

// databaseWith returns a directory for ZONEINFO with one time zone.
func databaseWith(t *testing.T, zone string) string {
	// RFC 8536: a header that counts one type of local time and 4 bytes of names, the type, and its
	// name.
	file := "TZif" + strings.Repeat("\x00", 32) + "\x00\x00\x00\x01\x00\x00\x00\x04" + "\x00\x00\x00\x00\x00\x00" + "ATL\x00"
	dir := t.TempDir()
	setup.Must(t, os.WriteFile(filepath.Join(dir, zone), []byte(file), 0o600))
	return dir
}

// One key has a time zone that its standby lacks, and the owner is killed. No other key is lost.
// The test needs processes, because all nodes of one process have the same time zone database.
func TestStandbyLacksATimeZone(t *testing.T) {
	owner, address, err := replica.Start(t.Context(), replica.Config{Name: "owner", LogLevel: replica.Quiet},
		child.Options{Env: []string{"ZONEINFO=" + databaseWith(t, "Atlantis")}})
	setup.Must(t, err)
	t.Cleanup(owner.Kill)
	var log bytes.Buffer
	standby, _, err := replica.Start(t.Context(), replica.Config{Name: "standby", Seeds: []string{address}, LogLevel: slog.LevelWarn},
		child.Options{Stderr: &log})
	setup.Must(t, err)
	t.Cleanup(standby.Kill)
	setup.Must(t, replica.Await(replica.Settled, owner, standby))

	setup.Must(t, child.Do(owner, "ChargeOwnKey", "10/year calendar in Atlantis"))
	others := replica.Keys{Limit: "100/month fixed", Count: 2000}
	before, err := replica.ChargeAll(others, 60, owner, standby)
	setup.Must(t, err)
	setup.Must(t, replica.Await(func(states []replica.State) error {
		if n := states[0].Buckets.Buckets; n < others.Count {
			return fmt.Errorf("the standby has only %d of %d buckets", n, others.Count)
		}
		return nil
	}, standby))
	owner.Kill()
	setup.Must(t, replica.Await(replica.Settled, standby))

	after, err := replica.ReadLedger(standby, others)
	setup.Must(t, err)
	if n := before.Forgotten(after, 0); n > 0 {
		t.Errorf("%d of %d other keys have forgotten charges", n, others.Count)
	}
	states, err := replica.States(standby)
	setup.Must(t, err)
	if m := states[0].Metrics; m.UnreadableItems == 0 || m.LostPartitions > 0 {
		t.Errorf("%d unreadable items and %d lost partitions, want some and none", m.UnreadableItems, m.LostPartitions)
	}
	setup.Must(t, replica.Leave(standby)) // now the log is complete
	if !strings.Contains(log.String(), "unknown time zone Atlantis") {
		t.Errorf("the log doesn't name the time zone:\n%s", &log)
	}
}
