package program

import (
	"fmt"
	"net"
	"testing"
	"time"
)

// WaitTimeout is much longer than any step of these tests takes, even on a busy machine.
const WaitTimeout = 2 * time.Minute

// Await waits until check returns nil. After WaitTimeout it ends the test with the last error.
func Await(t testing.TB, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(WaitTimeout); ; time.Sleep(100 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", WaitTimeout, err)
		}
	}
}

// AwaitTrue is Await for a condition without an error. what names it for a failure.
func AwaitTrue(t testing.TB, what string, done func() bool) {
	t.Helper()
	Await(t, func() error {
		if !done() {
			return fmt.Errorf("still waiting for %s", what)
		}
		return nil
	})
}

// AwaitPort waits until a host:port accepts connections.
func AwaitPort(t testing.TB, address string) {
	t.Helper()
	Await(t, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
