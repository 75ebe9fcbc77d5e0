//go:build root

package hosts

import (
	"fmt"

	"github.com/shoal-dev/shoal/test/processes/replica"
)

const (
	starvedReplicas = 30
	millicores      = 65 // of each replica, as in a container with a tight limit
)

// starve starts many replicas with hardly any processor time. The replicas must settle.
func (l *testbed) starve() {
	l.Helper()
	l.killAll()
	defer func(dir string) { l.snapshots = dir }(l.snapshots)
	l.snapshots = ""
	first := l.hosts[0]
	var all []*host
	address := func(i int) string { return fmt.Sprint("127.0.0.1:", 21000+i) }
	for i := range starvedReplicas {
		h := &host{testbed: l, name: fmt.Sprint("starved-", i), ns: first.ns}
		h.config = replica.Config{Bind: address(i), Seeds: []string{address(0), address(1), address(2)}}
		all = append(all, h)
	}
	began := clock()
	for _, h := range all {
		h.launch()
		h.moveTo(l.newGroup(h.name, millicores))
		defer h.kill()
	}
	l.startNodes(all)
	l.check(replica.Await(replica.Settled, processesOf(all)...))
	l.Logf("%d starved replicas have settled after %v", len(all), clock()-began)
}
