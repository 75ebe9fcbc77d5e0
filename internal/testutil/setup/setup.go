// Package setup has the first steps of many tests.
package setup

import (
	"context"
	"log/slog"
	"testing"

	"github.com/shoal-dev/shoal/cluster"
)

// Must ends the test if err isn't nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Log returns a logger whose warnings and errors appear with the test's own output. Those of the
// default logger would appear with the failure of any test in the package.
func Log(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// Node starts a replica, by default with [Log]. The end of the test closes it, which must succeed.
func Node(t testing.TB, c cluster.Config) *cluster.Node {
	t.Helper()
	if c.Log == nil {
		c.Log = Log(t)
	}
	node, err := cluster.Start(context.Background(), c)
	Must(t, err)
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
	})
	return node
}
