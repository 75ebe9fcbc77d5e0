//go:build root

package hosts

import (
	"strings"
	"syscall"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// scenario is something that happens to five replicas under load.
type scenario struct {
	name      string
	situation promise.Situation
	happen    func(l *testbed)
}

var scenarios = []scenario{
	{"stable members", promise.Healthy, func(l *testbed) { l.hold(2 * calm) }},
	{"a leave and a join", promise.MembersChange, func(l *testbed) {
		fifth := l.hosts[4]
		fifth.close()
		l.settle()
		l.hold(calm)
		l.restart(fifth)
	}},
	{"rolling restart of all five", promise.MembersChange, func(l *testbed) {
		for _, h := range l.hosts {
			h.close()
			l.restart(h)
		}
	}},
	{"kill -9 of one", promise.Crash, func(l *testbed) { l.hosts[1].kill() }},
	// The replica stays a member, and its standbys decide meanwhile.
	{"one stopped for 6 s", promise.SilentOwner, func(l *testbed) {
		l.hosts[1].signal(syscall.SIGSTOP)
		time.Sleep(6 * time.Second)
		l.hosts[1].signal(syscall.SIGCONT)
	}},
	// Gossip and requests take different routes.
	{"one link cut for 6 s", promise.Healthy, func(l *testbed) {
		l.hosts[0].cut(l.hosts[1])
		l.hold(6 * time.Second)
		l.heal()
	}},
	{"split into 2 and 3 for 8 s", promise.Split, func(l *testbed) {
		for _, h := range l.hosts[:2] {
			h.cut(l.hosts[2:]...)
		}
		time.Sleep(8 * time.Second)
		l.heal()
	}},
	{"20 percent loss for 6 s", promise.SilentOwner, func(l *testbed) { l.filter("numgen random mod 100 < 20 drop", l.hosts...) }},
	// Without answers the replica can have no conversation, so it is a side of its own.
	{"one receives nothing for 6 s", promise.Split, func(l *testbed) { l.filter("drop", l.hosts[1]) }},
	{"UDP blocked for 6 s", promise.Healthy, func(l *testbed) { l.filter("meta l4proto udp drop", l.hosts...) }},
}

// filter adds a rule to the packet filters of some hosts for 6 s.
func (l *testbed) filter(rule string, hs ...*host) {
	l.Helper()
	for _, h := range hs {
		var senders []string
		for _, other := range l.others(h) {
			senders = append(senders, other.ip)
		}
		h.rules("add rule inet f in ip saddr { " + strings.Join(senders, ", ") + " } " + rule)
	}
	time.Sleep(6 * time.Second)
	l.heal()
}

// tellStories checks idle keys after each leave, join and crash; see story.
func (l *testbed) tellStories() {
	part := func(i int) int { return i }
	l.check(child.DoAll(l.processes(), "BeginStories", part))
	time.Sleep(time.Second) // until the short windows have ended
	check := func(after string) {
		l.logEvent("checks after " + after)
		l.check(child.DoAll(l.processes(), "CheckStories", child.Same(child.None{})))
	}
	check("the beginning")
	for _, h := range l.hosts {
		h.close()
		check("a leave")
		h.start()
		check("the beginning of a join")
		l.settle()
		check("a join")
	}
	l.check(replica.Await(replica.AtRest, l.processes()...))
	l.hosts[1].kill()
	check("a crash")
	l.settle()
	l.start()
	check("the return")
	l.check(child.DoAll(l.processes(), "EndStories", part))
}
