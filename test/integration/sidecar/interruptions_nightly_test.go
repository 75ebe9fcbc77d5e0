//go:build programs && nightly

package sidecar

import (
	"slices"
	"syscall"
	"testing"
	"time"
)

var furtherInterruptions = []interruption{
	{"the workers get SIGTERM under a slow rule", time.Hour / 100, endOfWorkers(syscall.SIGTERM)},
	{"all sidecars restart with snapshots", time.Second / 2, restart{sidecars: 3, signal: syscall.SIGTERM, hasSnapshots: true}.run},
	{"all sidecars are killed", time.Second / 2, restart{sidecars: 3, signal: syscall.SIGKILL}.run},
	{"the only sidecar restarts", time.Second / 2, restart{sidecars: 1, signal: syscall.SIGTERM}.run},
}

func TestFurtherInterruptedBacklogs(t *testing.T) {
	t.Parallel()
	testInterruptions(t, clientKind.project, furtherInterruptions)
}

func TestInterruptedBacklogsOfEarlierClients(t *testing.T) {
	t.Parallel()
	files := earlierFiles(t)
	project := func(kind clientKind, t *testing.T) string { return kind.earlierProject(t, files) }
	testInterruptions(t, project, slices.Concat(quickInterruptions, furtherInterruptions))
}
