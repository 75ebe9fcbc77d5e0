//go:build root

package hosts

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/lag"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/judge"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

func TestMain(m *testing.M) {
	child.Main(new(Replica))
	os.Exit(m.Run())
}

// TestHosts runs all scenarios on one testbed; see the documentation of the package.
func TestHosts(t *testing.T) {
	l := newTestbed(t, newRun(t))
	for i, s := range scenarios {
		l.test(t, s.name, func() { l.play(i, s) })
	}
	l.test(t, "one port", l.checkPorts)
	l.test(t, "idle keys", l.tellStories)
	l.test(t, "counts of a split", l.addUpSplit)
	l.test(t, "restart of all", l.restartAll)
	l.test(t, "faulty disk", l.useFaultyDisk)
	l.test(t, "refused customers", l.refuseCustomers)
	l.test(t, "30 starved replicas", l.starve)
	l.testAddresses(t)
}

// test runs a subtest with five replicas that have settled. After a failure the next subtest gets
// new processes.
func (l *testbed) test(t *testing.T, name string, f func()) {
	passed := t.Run(name, func(t *testing.T) {
		l.T = t
		l.start()
		f()
	})
	l.T = t
	if !passed {
		l.heal()
		l.killAll()
	}
}

// calm is the time of load before and after a fault.
const calm = 1500 * time.Millisecond

// deadline returns the longest time for the requests that begin after since. On an idle machine it
// is three times RequestTimeout, which the simulator checks exactly. A stall lengthens the
// replicas' timeouts by ten times its length, and that effect halves every 3 s; see package lag.
// The factor here is twice that, because a goroutine may wait through more than one stall.
func deadline(stalls []judge.Span, since time.Duration) time.Duration {
	var longest time.Duration
	for _, s := range stalls {
		halvings := max(0, since-s.To) / (3 * time.Second)
		longest = max(longest, (s.To-s.From)>>halvings)
	}
	return min(750*time.Millisecond+20*longest, lag.MaxTimeout+100*time.Millisecond)
}

// play runs a scenario under load, and judges all requests.
func (l *testbed) play(number int, s scenario) {
	began := clock()
	l.scenario = number
	l.load(l.running()...)
	l.hold(calm)
	fault := judge.Fault{Situation: s.situation}
	fault.From = l.logEvent("the fault begins")
	s.happen(l)
	l.settle()
	fault.To = l.logEvent("all replicas have settled")
	l.hold(calm)
	if s.situation == promise.SilentOwner || s.situation == promise.Split {
		l.hold(2 * calm) // until the debts are paid
	}
	l.check(child.DoAll(l.processes(), "StopLoad", child.Same(child.None{})))

	run := l.readRun(began)
	run.Faults = []judge.Fault{fault}
	v := run.Judge()
	l.Log(v)
	l.Logf("the slowest request took %v, and may take %v", v.Slowest, run.Deadline)
	for _, text := range v.Violations {
		l.Error(text)
	}
	if v.Failed > 0 {
		l.Errorf("%d requests failed", v.Failed)
	}
	if v.Admitted == 0 || v.Admitted > v.Requests*9/10 {
		l.Errorf("%d of %d requests were admitted, which shows nothing", v.Admitted, v.Requests)
	}
	if l.Failed() {
		for _, state := range l.states() {
			l.Logf("%s: %+v", state.Status.Name, state.Status.Ownership)
		}
	}
}

// readRun collects the requests and the stalls since a time, from the journals of all processes.
func (l *testbed) readRun(since time.Duration) judge.Run {
	run := judge.Run{Replicas: replicas}
	for _, t := range targets() {
		run.Limits = append(run.Limits, t.rule.Limits()[0])
	}
	for i, p := range l.past {
		if p.ended < since {
			continue
		}
		requests, stalls, err := readJournal(p.journal, p.ended)
		l.check(err)
		for _, r := range requests {
			if r.From >= since {
				r.Requester = i
				run.Requests = append(run.Requests, r)
			}
		}
		run.Deadline = max(run.Deadline, deadline(stalls, since))
		run.Stalls = append(run.Stalls, slices.DeleteFunc(stalls, func(s judge.Span) bool { return s.To < since })...)
	}
	return run
}

// load starts requests on some replicas.
func (l *testbed) load(hs ...*host) {
	l.Helper()
	for _, h := range hs {
		l.check(child.Do(h.process.Process, "StartLoad", Loading{Scenario: l.scenario, Part: slices.Index(l.hosts, h)}))
	}
}

// restart starts a replica, and adds the load.
func (l *testbed) restart(h *host) {
	l.Helper()
	h.start()
	l.settle()
	l.load(h)
}

// start starts all replicas that don't run, and waits until all have settled.
func (l *testbed) start() {
	l.Helper()
	l.startAll(l.others(l.running()...))
	l.settle()
}

// settle waits until all running replicas are one cluster, and no partition is moving.
func (l *testbed) settle() {
	l.Helper()
	l.check(replica.Await(replica.Settled, l.processes()...))
}

// hold fails the test if the views of the running replicas differ within a time.
func (l *testbed) hold(d time.Duration) {
	l.Helper()
	for end := clock() + d; clock() < end; time.Sleep(100 * time.Millisecond) {
		if err := replica.Agreed(l.states()); err != nil {
			l.Fatalf("the views should not have changed: %v", err)
		}
	}
}

func (l *testbed) states() []replica.State {
	l.Helper()
	states, err := replica.States(l.processes()...)
	l.check(err)
	return states
}
