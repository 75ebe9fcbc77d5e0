//go:build root && nightly

package hosts

import (
	"testing"

	"github.com/shoal-dev/shoal/test/processes/earlier"
)

// One of three replicas runs an earlier commit. Whichever side it is on, no
// key loses its larger count, and none gets more than the sum.
func TestSplitBesideEarlierCommit(t *testing.T) {
	program := earlier.Test(t, "testdata/earlier_test.go")
	l := newTestbed(t, newRun(t))
	hosts := l.hosts[:3]
	hosts[0].program = program
	for _, h := range hosts {
		h.launch()
	}
	l.startNodes(hosts)
	l.settle()
	l.countThroughSplit(hosts[:1])
	l.countThroughSplit(hosts[:2])
}
