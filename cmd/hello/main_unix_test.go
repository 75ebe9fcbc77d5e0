//go:build unix

package main

import (
	"net/http"
	"os"
	"testing"
)

// An interrupt closes the node, which saves the counts for the next process.
func TestInterruptClosesTheNode(t *testing.T) {
	addresses, snapshots := freeAddresses(t, 2), "SHOAL_SNAPSHOTS="+t.TempDir()
	first := start(t, addresses[0], snapshots)
	statuses(5, addresses[0])
	if err := first.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := first.Wait(); err != nil {
		t.Fatal(err)
	}
	start(t, addresses[1], snapshots)
	if counts := statuses(5, addresses[1]); counts[http.StatusTooManyRequests] == 0 {
		t.Errorf("statuses %v after the restart, want some 429", counts)
	}
}
