//go:build unix

// These tests send signals to real processes of the sidecar and the demo, and close their logs.
package signals

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

func TestMain(m *testing.M) {
	if signal.Ignored(os.Interrupt) { // as in a script's background job; the children would inherit that
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
	m.Run()
}

func TestSidecar(t *testing.T) {
	t.Parallel()
	testSignals(t, buildSidecar(t))
}

func TestDemoReplica(t *testing.T) {
	t.Parallel()
	testSignals(t, buildDemoReplica(t))
}

func testSignals(t *testing.T, s service) {
	const sigterm, sigint = syscall.SIGTERM, syscall.SIGINT
	for _, signals := range [][]os.Signal{{sigterm, sigterm, sigterm}, {sigint, sigterm}, {sigterm, sigint}} {
		t.Run(fmt.Sprint(signals), func(t *testing.T) {
			a, b, survivor := startCluster(t, s)
			survivor.Signal(syscall.SIGSTOP) // so that the handoffs outlast all signals
			for _, r := range []*replica{a, b} {
				r.beginShutdown(signals[0])
				for _, later := range signals[1:] {
					r.Signal(later)
				}
			}
			survivor.Signal(syscall.SIGCONT)
			wantCleanExit(t, a, b)
			survivor.wantQuotasUsedUp()
		})
	}

	for _, first := range []os.Signal{sigint, sigterm} {
		t.Run(fmt.Sprint("two Ctrl-C end it after ", first), func(t *testing.T) {
			a, _, survivor := startCluster(t, s)
			survivor.Signal(syscall.SIGSTOP)
			a.beginShutdown(first)
			program.AwaitTrue(t, "the process to end", func() bool {
				a.Signal(sigint)
				return a.Ended()
			})
			wantKilledBy(t, a.Process, sigint)
		})
	}

	// A process group such as "shoal 2>&1 | tee log" gets SIGTERM, and tee ends first.
	t.Run("the log closes at the shutdown", func(t *testing.T) {
		a, b, survivor := startCluster(t, s)
		for _, r := range []*replica{a, b} {
			r.closeLog()
			r.Signal(sigterm)
		}
		wantCleanExit(t, a, b)
		survivor.wantQuotasUsedUp()
	})

	t.Run("all logs close before a restart", func(t *testing.T) {
		a, b, c := startCluster(t, s)
		for _, r := range []*replica{a, b, c} {
			r.closeLog()
		}
		a.Signal(sigterm)
		wantCleanExit(t, a)
		a.start()
		a.closeLog()
		awaitCluster(a, b, c)
		a.wantQuotasUsedUp()
	})
}

// The whole demo has no counts to hand over, so "demo | head" must not leave it running.
func TestDemoEndsWithItsReader(t *testing.T) {
	reader, writer, err := os.Pipe()
	setup.Must(t, err)
	defer writer.Close()
	setup.Must(t, reader.Close())
	demo := exec.Command(program.BuildDemo(t), "-listen", "127.0.0.1:0", "-replicas", "1")
	demo.Stdout = writer
	wantKilledBy(t, program.Start(t, demo), syscall.SIGPIPE)
}

// beginShutdown sends a signal, and waits until the replica has closed its port for clients.
func (r *replica) beginShutdown(signal os.Signal) {
	r.Signal(signal)
	program.AwaitTrue(r.t, r.api+" to close", func() bool {
		conn, err := net.Dial("tcp", r.api)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
}

func wantCleanExit(t *testing.T, replicas ...*replica) {
	t.Helper()
	for _, r := range replicas {
		if err := r.Wait(); err != nil {
			t.Fatalf("Wait() = %v, want a clean exit", err)
		}
	}
}

func wantKilledBy(t *testing.T, p *program.Process, want syscall.Signal) {
	t.Helper()
	err := p.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.Sys().(syscall.WaitStatus).Signal() != want {
		t.Errorf("Wait() = %v, want signal: %v", err, want)
	}
}
