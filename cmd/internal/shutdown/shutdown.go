// Package shutdown handles the signals that would end the sidecar or the demo before it has handed
// its counts over. Its functions change the whole process, so the library must not call them.
package shutdown

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// OnSignal returns a context that ends at the first SIGINT or SIGTERM. Only a second SIGINT, which
// is a second Ctrl-C, ends the process at once.
//
// A replica often gets SIGTERM twice: a supervisor sends it to the process group, and a start script in that
// group forwards it too. If the second signal ended the replica, it would interrupt the handoff. So SIGTERM stays
// caught until the process exits.
func OnSignal() context.Context {
	interrupted, stopCatching := signal.NotifyContext(context.Background(), os.Interrupt)
	context.AfterFunc(interrupted, stopCatching)
	ctx, _ := signal.NotifyContext(interrupted, syscall.SIGTERM)
	return ctx
}

// IgnoreBrokenPipe keeps the process running if its standard output or error has lost its reader.
// Writes to them then return an error.
//
// By default, such a write ends the process with SIGPIPE. Suppose that the replicas A and B log to pipes whose
// readers have ended, and that C restarts. A and B would both die when they log that C has left, and no
// replica would remain to keep the counts.
func IgnoreBrokenPipe() { signal.Ignore(syscall.SIGPIPE) }
