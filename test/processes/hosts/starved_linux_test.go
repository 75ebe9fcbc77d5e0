//go:build root

package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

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
		group := l.newLimit(h.name)
		h.launch()
		defer func() {
			h.kill()
			_ = os.Remove(group)
			_ = os.Remove(filepath.Dir(group)) // succeeds after the last replica
		}()
		if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(fmt.Sprint(h.process.Command.Process.Pid)), 0o644); err != nil {
			l.Fatal(err)
		}
	}
	l.startNodes(all)
	l.check(replica.Await(replica.Settled, processesOf(all)...))
	l.Logf("%d starved replicas have settled after %v", len(all), clock()-began)
}

// newLimit makes a control group for the processor time of a process. The group has a higher weight than
// other programs, so that only the limit counts.
func (l *testbed) newLimit(name string) (group string) {
	l.Helper()
	parent := filepath.Join("/sys/fs/cgroup/cpu", strings.TrimSuffix(l.prefix, "-")) // version 1
	settings := map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": fmt.Sprint(millicores * 100)}
	weight := "cpu.shares"
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil { // version 2
		parent = filepath.Join("/sys/fs/cgroup", filepath.Base(parent))
		settings = map[string]string{"cpu.max": fmt.Sprint(millicores*100, " 100000")}
		weight = "cpu.weight"
	}
	group = filepath.Join(parent, name)
	if err := os.MkdirAll(parent, 0o755); err != nil {
		l.Fatal(err)
	}
	write := func(file, text string) {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			l.Fatal(err)
		}
	}
	write(filepath.Join(parent, weight), "10000")
	if weight == "cpu.weight" {
		write(filepath.Join(parent, "cgroup.subtree_control"), "+cpu")
	}
	if err := os.MkdirAll(group, 0o755); err != nil {
		l.Fatal(err)
	}
	for name, text := range settings {
		write(filepath.Join(group, name), text)
	}
	return group
}
