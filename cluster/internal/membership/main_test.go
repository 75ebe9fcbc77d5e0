package membership

import (
	"runtime/debug"
	"testing"
)

// TestMain lets the garbage collector run less often, which saves a third of the tests' time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}
