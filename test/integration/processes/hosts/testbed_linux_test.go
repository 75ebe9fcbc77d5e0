//go:build root

package hosts

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/processes/replica"
)

// testbed is a bridge with five hosts.
type testbed struct {
	*testing.T        // the current subtest
	prefix     string // of the names of the namespaces
	dir        string // of journals and logs
	snapshots  string // the directory that all replicas share
	hosts      []*host
	past       []*process // all processes so far
	scenario   int
	splits     int // calls of countThroughSplit so far, each of which needs new keys
}

const port = ":7946"

// newTestbed makes a testbed with the hosts 10.77.0.1 to 10.77.0.5.
func newTestbed(t *testing.T, prefix string) *testbed {
	t.Helper()
	l := &testbed{T: t, prefix: prefix, dir: t.TempDir()}
	l.snapshots = filepath.Join(l.dir, "snapshots")
	t.Cleanup(func() {
		l.killAll()
		if err := remove(prefix); err != nil {
			t.Error(err)
		}
	})
	l.must("", "ip", "netns", "add", l.bridge())
	l.must("", "ip", "-n", l.bridge(), "link", "add", "br0", "type", "bridge")
	l.must("", "ip", "-n", l.bridge(), "link", "set", "br0", "up")
	for i := range replicas {
		l.hosts = append(l.hosts, l.newHost(i+1))
	}
	return l
}

func (l *testbed) bridge() string { return l.prefix + "bridge" }

func (l *testbed) must(input, name string, args ...string) {
	l.Helper()
	l.check(run(input, name, args...))
}

// check ends the subtest after an error.
func (l *testbed) check(err error) {
	l.Helper()
	if err == nil {
		return
	}
	for _, h := range l.running() {
		l.Logf("the log of %s:\n%s", h.name, h.process.lastLog())
	}
	l.Fatal(err)
}

// newHost makes a namespace with a link to the bridge.
func (l *testbed) newHost(n int) *host {
	l.Helper()
	h := &host{testbed: l, name: fmt.Sprint("replica-", n), ns: fmt.Sprint(l.prefix, "h", n), ip: fmt.Sprint("10.77.0.", n)}
	h.config = replica.Config{Bind: h.ip + port, Seeds: []string{"10.77.0.1" + port, "10.77.0.2" + port, "10.77.0.3" + port}}
	cable := fmt.Sprint("p", n)
	l.must("", "ip", "netns", "add", h.ns)
	l.must("", "ip", "-n", h.ns, "link", "add", "eth0", "type", "veth", "peer", "name", cable, "netns", l.bridge())
	l.must("", "ip", "-n", l.bridge(), "link", "set", cable, "master", "br0", "up")
	l.must("", "ip", "-n", h.ns, "addr", "add", h.ip+"/24", "dev", "eth0")
	l.must("", "ip", "-n", h.ns, "link", "set", "eth0", "up")
	l.must("", "ip", "-n", h.ns, "link", "set", "lo", "up")
	h.rules("add table inet f",
		"add chain inet f in { type filter hook input priority 0; }",
		"add chain inet f out { type filter hook output priority 0; }")
	return h
}

// rules changes the packet filter of a host in one step.
func (h *host) rules(lines ...string) {
	h.testbed.Helper()
	h.testbed.must(strings.Join(lines, "\n")+"\n", "ip", "netns", "exec", h.ns, "nft", "-f", "-")
}

// logEvent logs an event, and returns its time.
func (l *testbed) logEvent(what string) time.Duration {
	now := clock()
	l.Logf("%.3f s: %s", now.Seconds(), what)
	return now
}

// cut drops all packets between a host and others, in both directions.
func (h *host) cut(others ...*host) {
	h.testbed.Helper()
	var rules []string
	for _, o := range others {
		rules = append(rules, "add rule inet f in ip saddr "+o.ip+" drop", "add rule inet f out ip daddr "+o.ip+" drop")
	}
	h.rules(rules...)
}

// heal repairs all links.
func (l *testbed) heal() {
	l.Helper()
	l.logEvent("the network heals")
	for _, h := range l.hosts {
		h.rules("flush chain inet f in", "flush chain inet f out")
	}
}

// running returns the hosts with a running replica.
func (l *testbed) running() []*host {
	return slices.DeleteFunc(slices.Clone(l.hosts), func(h *host) bool { return h.process == nil })
}

// others returns the hosts without some of them.
func (l *testbed) others(without ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(l.hosts), func(h *host) bool { return slices.Contains(without, h) })
}
