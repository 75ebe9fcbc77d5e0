package hosts

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// testbed is a bridge with five hosts, and the result of the present scenario.
type testbed struct {
	*testing.T        // the present subtest
	prefix     string // of the names of the namespaces
	dir        string // of journals and logs
	secret     []byte
	snapshots  string // the folder that all replicas share
	hosts      []*host
	past       []*process // all processes so far
	made       int64      // the time when the testbed was made
	scenario   int
	row        row
}

const port = ":7946"

// newTestbed makes a testbed with the hosts 10.77.0.1 to 10.77.0.5.
func newTestbed(t *testing.T, prefix string) *testbed {
	t.Helper()
	l := &testbed{T: t, prefix: prefix, dir: t.TempDir(), secret: make([]byte, 32), made: clock()}
	rand.Read(l.secret)
	l.snapshots = filepath.Join(l.dir, "snapshots")
	t.Cleanup(func() {
		for _, p := range l.past {
			p.end()
		}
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
	if err := run(input, name, args...); err != nil {
		l.Fatal(err)
	}
}

// newHost makes a namespace with a link to the bridge.
func (l *testbed) newHost(n int) *host {
	l.Helper()
	h := &host{testbed: l, name: fmt.Sprint("replica-", n), ns: fmt.Sprint(l.prefix, "h", n), ip: fmt.Sprint("10.77.0.", n)}
	h.addressing = addressing{Bind: h.ip + port, Seeds: []string{"10.77.0.1" + port, "10.77.0.2" + port, "10.77.0.3" + port}}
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

// note logs an event, and returns its time.
func (l *testbed) note(what string) int64 {
	now := clock()
	l.Logf("%.3f s: %s", time.Duration(now-l.made).Seconds(), what)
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

// heal repairs all links, and returns the time before.
func (l *testbed) heal() int64 {
	l.Helper()
	now := l.note("the network heals")
	for _, h := range l.hosts {
		h.rules("flush chain inet f in", "flush chain inet f out")
	}
	return now
}

// running returns the hosts with a running replica.
func (l *testbed) running() []*host {
	return slices.DeleteFunc(slices.Clone(l.hosts), func(h *host) bool { return h.process == nil })
}

// others returns the hosts without some of them.
func (l *testbed) others(without ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(l.hosts), func(h *host) bool { return slices.Contains(without, h) })
}

const (
	agreeTime = 20 * time.Second // the longest time until the replicas have settled
	pollTime  = 10 * time.Millisecond
)

// await waits until complaint returns "", and returns the time since then.
func (l *testbed) await(since int64, complaint func() string) time.Duration {
	l.Helper()
	for deadline := clock() + int64(agreeTime); ; time.Sleep(pollTime) {
		text := complaint()
		if text == "" {
			return time.Duration(clock() - since)
		}
		if clock() > deadline {
			l.Fatalf("after %v: %s", agreeTime, text)
		}
	}
}

// agree waits until all running replicas see exactly each other, with the same table. The row gets
// the longest time since a change; 0 stands for no change.
func (l *testbed) agree(since int64) {
	l.Helper()
	if took := l.await(since, func() string { return l.difference(l.running()) }); since > 0 {
		l.row.agree = max(l.row.agree, took)
	}
}

// settle waits until all running replicas are ready and have settled; see reply.
func (l *testbed) settle() {
	l.Helper()
	l.await(0, func() string {
		for _, h := range l.running() {
			if state := h.ask(command{Do: "state"}); !state.Ready || !state.Settled {
				return fmt.Sprintf("%s has not settled: ready %v, %+v", h.name, state.Ready, state.Ownership)
			}
		}
		return ""
	})
}

// hold fails the test if the views of the running replicas differ within a time.
func (l *testbed) hold(d time.Duration) {
	l.Helper()
	for end := clock() + int64(d); clock() < end; time.Sleep(pollTime) {
		if difference := l.difference(l.running()); difference != "" {
			l.Errorf("the views should not have changed: %s", difference)
			return
		}
	}
}

// difference says how the views of some replicas differ, or returns "".
func (l *testbed) difference(hs []*host) string {
	l.Helper()
	var first reply
	for i, h := range hs {
		state := h.ask(command{Do: "state"})
		if i == 0 {
			first = state
		}
		switch {
		case !slices.Equal(names(state.Members), hostNames(hs)):
			return fmt.Sprintf("%s sees %v", h.name, names(state.Members))
		case state.Hash != first.Hash:
			return fmt.Sprintf("%s and %s have different tables", h.name, hs[0].name)
		case !slices.EqualFunc(state.Members, first.Members, sameIncarnation):
			return fmt.Sprintf("%s sees %+v, %s sees %+v", h.name, state.Members, hs[0].name, first.Members)
		}
	}
	return ""
}

// sameIncarnation uses that each incarnation has its own port for requests.
func sameIncarnation(a, b cluster.Member) bool {
	return a.Address == b.Address && a.Leaving == b.Leaving
}

func names(members []cluster.Member) []string {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	return names
}

func hostNames(hs []*host) []string {
	var names []string
	for _, h := range hs {
		names = append(names, h.name)
	}
	slices.Sort(names)
	return names
}
