package hosts

import "time"

// scenario is something that happens to five replicas under load.
type scenario struct {
	name      string
	guarantee guarantee
	happen    func(l *testbed)
}

var scenarios = []scenario{
	{"stable members", exact, func(l *testbed) { l.hold(2 * calm) }},
	{"a leave and a join", exact, func(l *testbed) {
		fifth := l.hosts[4]
		fifth.close()
		l.agree(0)
		l.hold(calm)
		l.restart(fifth)
	}},
	{"rolling restart of all five", exact, func(l *testbed) {
		for _, h := range l.hosts {
			h.close()
			l.restart(h)
		}
	}},
	{"kill -9 of one", crashed, func(l *testbed) { l.agree(l.hosts[1].kill()) }},
	// The other replicas take over the partitions. After its return the replica must not decide for them.
	{"one stopped for 6 s (SIGSTOP)", parted, func(l *testbed) {
		l.hosts[1].suspend()
		time.Sleep(6 * time.Second)
		l.agree(l.hosts[1].resume())
	}},
	// Gossip and requests take other ways.
	{"one link cut for 6 s", exact, func(l *testbed) {
		l.hosts[0].cut(l.hosts[1])
		l.hold(6 * time.Second)
		l.heal()
	}},
	{"split 2\\|3 for 8 s", parted, func(l *testbed) {
		for _, h := range l.hosts[:2] {
			h.cut(l.hosts[2:]...)
		}
		time.Sleep(8 * time.Second)
		l.agree(l.heal())
	}},
	{"20 % loss for 6 s", parted, func(l *testbed) { l.filter("numgen random mod 100 < 20 drop", l.hosts...) }},
	{"one receives nothing for 6 s", parted, func(l *testbed) { l.filter("drop", l.hosts[1]) }},
	{"UDP blocked for 6 s", parted, func(l *testbed) { l.filter("meta l4proto udp drop", l.hosts...) }},
}

// filter adds a rule to the packet filters of some hosts for 6 s.
func (l *testbed) filter(rule string, hs ...*host) {
	l.Helper()
	for _, h := range hs {
		h.rules("add rule inet f in ip saddr " + ips(l.others(h)) + " " + rule)
	}
	time.Sleep(6 * time.Second)
	l.agree(l.heal())
}

// tellStories checks idle keys after each leave, join and crash; see story.
func (l *testbed) tellStories() {
	l.all(func(i int) command { return command{Do: "begin stories", Part: i} })
	time.Sleep(time.Second) // until the short windows have ended
	check := func(after string) {
		l.note("checks after " + after)
		l.all(func(int) command { return command{Do: "check stories"} })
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
	time.Sleep(2 * replication)
	l.settle()
	l.hosts[1].kill()
	check("a crash")
	l.agree(0)
	l.start()
	check("the return")
	l.all(func(i int) command { return command{Do: "end stories", Part: i} })
}
