package hosts

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var figuresFile = flag.String("figures", "", "write the table of figures to this file")

// TestMain runs a replica if the environment has a setup.
func TestMain(m *testing.M) {
	if text, ok := os.LookupEnv(setupVariable); ok {
		if err := runReplica(text, os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// TestHosts runs all scenarios on one testbed; see the documentation of the package.
func TestHosts(t *testing.T) {
	if os.Getenv("SHOAL_HOSTS") == "" {
		t.Skip("takes minutes and needs root; see .ci/hosts")
	}
	l := newTestbed(t, newRun(t))
	var rows []row
	for i, s := range scenarios {
		l.test(t, s.name, func() {
			l.row = row{scenario: s.name}
			l.play(i, s)
			rows = append(rows, l.row)
		})
	}
	l.test(t, "one port", l.checkPorts)
	l.test(t, "idle keys", l.tellStories)
	l.test(t, "restart of all", l.restartAll)
	l.test(t, "faulty disk", l.useFaultyDisk)
	l.test(t, "30 starved replicas", l.starve)
	l.testAddresses(t)
	t.Logf("figures\n%s", table(rows))
	if *figuresFile != "" {
		if err := os.WriteFile(*figuresFile, []byte(table(rows)), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// test runs a subtest with five replicas that have settled. After a failure the next subtest gets new
// processes.
func (l *testbed) test(t *testing.T, name string, f func()) {
	passed := t.Run(name, func(t *testing.T) {
		l.T = t
		l.start()
		f()
	})
	l.T = t
	if !passed {
		l.heal()
		for _, h := range l.running() {
			h.kill()
		}
	}
}

// calm is the time of load before and after a fault.
const calm = 1500 * time.Millisecond

// play runs a scenario under load, and checks the guarantee.
func (l *testbed) play(number int, s scenario) {
	began := clock()
	l.scenario = number
	l.load(l.running()...)
	l.hold(calm)
	fault := span{from: l.note("the fault begins")}
	s.happen(l)
	l.settle()
	fault.to = l.note("all replicas have settled")
	l.hold(calm)
	if s.guarantee == parted {
		l.hold(2 * calm) // until the debts are paid
	}
	l.all(func(int) command { return command{Do: "stop"} })
	l.judge(s.guarantee, fault, began)
	l.Log(l.row)
	if l.Failed() {
		for _, h := range l.running() {
			l.Logf("%s: %+v", h.name, h.ask(command{Do: "state"}).Ownership)
		}
	}
}

// load starts requests on some replicas.
func (l *testbed) load(hs ...*host) {
	l.Helper()
	for _, h := range hs {
		h.ask(command{Do: "load", Scenario: l.scenario, Part: slices.Index(l.hosts, h)})
	}
}

// restart starts a replica, and adds the load.
func (l *testbed) restart(h *host) {
	l.Helper()
	now := clock()
	h.start()
	l.agree(now)
	l.settle()
	l.load(h)
}

// start starts all replicas that don't run, and waits until all have settled.
func (l *testbed) start() {
	l.Helper()
	for _, h := range l.hosts {
		if h.process == nil {
			h.start()
		}
	}
	l.agree(0)
	l.settle()
}

// judge compares all requests of the scenario with the limits.
func (l *testbed) judge(g guarantee, fault span, began int64) {
	l.Helper()
	var histories []history
	for i, p := range l.past {
		if p.ended < began {
			continue
		}
		h, err := readJournal(p.journal, p.ended)
		if err != nil {
			l.Fatal(err)
		}
		for j := range h.requests {
			h.requests[j].by = i
		}
		histories = append(histories, h)
	}
	all := targets(l.scenario)
	var limits []limit
	for _, t := range all {
		limits = append(limits, t.bucket())
	}
	r := &l.row
	evidence := r.judge(histories, all[0].number, limits, g, fault, l.made)
	for _, text := range evidence[:min(len(evidence), 20)] {
		l.Error(text)
	}
	if len(evidence) > 20 {
		l.Errorf("and %d more", len(evidence)-20)
	}
	if r.errors > 0 {
		l.Errorf("%d requests failed", r.errors)
	}
	if r.requests == 0 || r.admitted == 0 || r.admitted == r.requests {
		l.Errorf("%d of %d requests were admitted, which shows nothing", r.admitted, r.requests)
	}
}

// ips returns the addresses of hosts as a set for nft.
func ips(hs []*host) string {
	var all []string
	for _, h := range hs {
		all = append(all, h.ip)
	}
	return "{ " + strings.Join(all, ", ") + " }"
}
