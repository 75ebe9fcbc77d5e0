//go:build root

package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// groupsDir returns the control group of a run, and the version of control groups.
func groupsDir(prefix string) (dir string, version int) {
	name := strings.TrimSuffix(prefix, "-")
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		return filepath.Join("/sys/fs/cgroup", name), 2
	}
	return filepath.Join("/sys/fs/cgroup/cpu", name), 1
}

// newGroup makes a control group that may use at most so many millicores; 0 means no limit. The
// groups of a run come before other programs of the machine. nice can't do that: it counts only
// within a session.
func (l *testbed) newGroup(name string, millicores int) (dir string) {
	l.Helper()
	parent, version := groupsDir(l.prefix)
	dir = filepath.Join(parent, name)
	write := func(dir, file string, value any) {
		l.check(os.MkdirAll(dir, 0o755))
		l.check(os.WriteFile(filepath.Join(dir, file), fmt.Append(nil, value), 0o644))
	}
	if version == 1 {
		write(parent, "cpu.shares", 100*1024)
	} else {
		write(parent, "cpu.weight", 100*100)
		write(parent, "cgroup.subtree_control", "+cpu")
	}
	l.check(os.MkdirAll(dir, 0o755))
	if millicores == 0 {
		return dir
	}
	quota := millicores * 100 // of the default period, 100,000 µs
	if version == 1 {
		write(dir, "cpu.cfs_quota_us", quota)
	} else {
		write(dir, "cpu.max", quota)
	}
	return dir
}

// moveTo moves the process into a control group.
func (h *host) moveTo(group string) {
	h.testbed.Helper()
	h.testbed.check(os.WriteFile(filepath.Join(group, "cgroup.procs"), fmt.Append(nil, h.process.Command.Process.Pid), 0o644))
}

// removeGroups removes the empty control groups of a run.
func removeGroups(prefix string) {
	parent, _ := groupsDir(prefix)
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if e.IsDir() {
			_ = os.Remove(filepath.Join(parent, e.Name()))
		}
	}
	_ = os.Remove(parent)
}
