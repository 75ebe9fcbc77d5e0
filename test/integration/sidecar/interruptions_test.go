//go:build programs

package sidecar

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

const (
	// waitersOfAProcess all get a place in line, because a client lets 32 ask.
	waitersOfAProcess = 30
	// longestRecovery is how much an interruption may delay the next turn.
	longestRecovery = 15 * time.Second
	// reportDelay is how late a busy machine may tell the test of a call.
	reportDelay = 3 * time.Second
)

// An interruption happens to a backlog, with each kind of client.
type interruption struct {
	name     string
	interval time.Duration // between two turns
	run      func(*interruptedTrial)
}

func TestInterruptedBacklogs(t *testing.T) {
	t.Parallel()
	testInterruptions(t, clientKind.project, quickInterruptions)
}

var quickInterruptions = []interruption{
	{"the workers get SIGTERM", 3 * time.Second, endOfWorkers(syscall.SIGTERM)},
	{"the workers are killed", 3 * time.Second, endOfWorkers(syscall.SIGKILL)},
	{"all sidecars restart", time.Second / 2, restart{sidecars: 3, signal: syscall.SIGTERM}.run},
	{"the only sidecar restarts with snapshots", time.Second / 2, restart{sidecars: 1, signal: syscall.SIGTERM, hasSnapshots: true}.run},
}

// testInterruptions runs all rows at the same time. project returns a directory with a client and its driver.
func testInterruptions(t *testing.T, project func(clientKind, *testing.T) string, table []interruption) {
	shoal, drivers := program.BuildSidecar(t), map[clientKind]*driver{}
	for _, kind := range clientKinds {
		drivers[kind] = kind.start(t, project(kind, t))
	}
	var rows group
	defer rows.Wait()
	for _, row := range table {
		rows.run(t, row.name, func(t *testing.T) { row.run(&interruptedTrial{t, shoal, drivers, row.interval}) })
	}
}

// An interruptedTrial is one run of an interruption.
type interruptedTrial struct {
	*testing.T
	shoal    string                 // the program
	drivers  map[clientKind]*driver // outlive the trial
	interval time.Duration
}

// startSidecars starts sidecars with the rule "paced", whose quota only counts the charges.
func (r *interruptedTrial) startSidecars(n int, variables ...string) []*sidecar {
	return startSidecarsOf(r.T, r.shoal, n, fmt.Sprintf("rules: {paced: 1/%v; 1000/day fixed}", r.interval), variables...)
}

// endOfWorkers ends a process whose workers wait, and which has no handler for the signal. Another process
// then gets the next turns.
func endOfWorkers(signal syscall.Signal) func(*interruptedTrial) {
	return func(r *interruptedTrial) {
		s := r.startSidecars(1)[0]
		var clients group
		defer clients.Wait()
		for kind, next := range r.drivers {
			clients.run(r.T, kind.name, func(t *testing.T) {
				b, doomed := &backlog{t: t, key: kind.name, interval: r.interval}, kind.start(t, next.dir)
				successor := next.clientOf(t, s)
				b.startDoomedWorkers(doomed.clientOf(t, s), waitersOfAProcess)
				b.awaitCalls(2) // so the next turn is an interval away, and no call is in flight
				if got := s.usage(t, "paced", b.key).Waiting; got < waitersOfAProcess/2 {
					t.Errorf("%d callers wait, want most of %d", got, waitersOfAProcess)
				}
				_ = doomed.Stop(signal) // reports the signal
				ended := time.Now()

				b.startWorkers(successor, 2)
				b.checkCalls(ended)
				b.checkUsed(s, 0)
			})
		}
	}
}

// A restart stops all sidecars before it starts them again.
type restart struct {
	sidecars     int
	signal       syscall.Signal
	hasSnapshots bool
}

func (c restart) run(r *interruptedTrial) {
	var variables []string
	if c.hasSnapshots {
		variables = append(variables, "SHOAL_SNAPSHOTS="+r.TempDir())
	}
	sidecars := r.startSidecars(c.sidecars, variables...)
	var backlogs []*backlog
	for kind, d := range r.drivers {
		b := &backlog{t: r.T, key: kind.name, interval: r.interval}
		defer b.finish()
		for _, s := range sidecars {
			b.startWorkers(d.clientOf(r.T, s), waitersOfAProcess/len(sidecars))
		}
		backlogs = append(backlogs, b)
	}
	for _, b := range backlogs {
		b.awaitCalls(4)
	}

	var stops sync.WaitGroup
	for _, s := range sidecars {
		stops.Go(func() { _ = s.stop(c.signal) }) // may report the signal
	}
	stops.Wait()
	for _, s := range sidecars {
		s.start()
	}
	awaitCluster(r.T, sidecars)
	restarted := time.Now()

	for _, b := range backlogs {
		b.awaitCalls(b.callsBefore(restarted) + 10) // their workers come back, and compete with the holders of tickets
		b.isOver.Store(true)
	}
	for _, b := range backlogs {
		b.checkCalls(restarted)
		if c.hasSnapshots && c.signal == syscall.SIGTERM {
			b.checkUsed(sidecars[0], 0)
		} else {
			b.checkUsed(sidecars[0], b.callsBefore(restarted))
		}
	}
}

// clientOf returns a client that has made a call, so that the start of its process doesn't count as a pause.
func (d *driver) clientOf(t *testing.T, s *sidecar) *client {
	c := d.newClient(t, fields{"url": "http://" + s.api})
	c.wait(fields{"rule": "paced", "key": "another", "cost": 0, "wait": 3600}).ok()
	return c
}

// A backlog is the callers of one key under the rule "paced".
type backlog struct {
	t        *testing.T
	key      string
	interval time.Duration
	workers  sync.WaitGroup
	isOver   atomic.Bool

	mu    sync.Mutex
	calls []time.Time
}

func (b *backlog) wait(c *client) *job {
	return c.wait(fields{"rule": "paced", "key": b.key, "wait": 3600})
}

func (b *backlog) addCall() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls = append(b.calls, time.Now())
}

// callsBefore returns the number of calls before a time.
func (b *backlog) callsBefore(end time.Time) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, _ := slices.BinarySearchFunc(b.calls, end, time.Time.Compare)
	return n
}

func (b *backlog) awaitCalls(n int) {
	program.AwaitTrue(b.t, fmt.Sprint(n, " calls of ", b.key), func() bool { return b.callsBefore(time.Now()) >= n })
}

// startWorkers starts n workers, whose calls must all get their turns. Each makes at least one.
func (b *backlog) startWorkers(c *client, n int) {
	for range n {
		b.workers.Go(func() {
			for {
				if o := b.wait(c).next(); o.Kind != "ok" {
					b.t.Errorf("%s: a wait has ended with %s %q, want ok", b.key, o.Kind, o.Message)
					return
				}
				b.addCall()
				if b.isOver.Load() {
					return
				}
			}
		})
	}
}

// finish lets each worker finish its call.
func (b *backlog) finish() {
	b.isOver.Store(true)
	b.workers.Wait()
}

// startDoomedWorkers starts n workers for one call each, whose process may end before their turns.
func (b *backlog) startDoomedWorkers(c *client, n int) {
	for range n {
		j := b.wait(c)
		go func() {
			select {
			case o := <-j.outcomes:
				if o.Kind == "ok" {
					b.addCall()
				}
			case <-b.t.Context().Done():
			}
		}()
	}
}

// checkCalls finishes the backlog. It checks that all calls keep the rule, and that they go on after an
// interruption that was over at the given time.
func (b *backlog) checkCalls(over time.Time) {
	b.t.Helper()
	b.finish()
	var pause, lead time.Duration // lead is how far some calls in a row were ahead of the rule
	var mostIn10s int
	for i, call := range b.calls {
		if i > 0 {
			pause = max(pause, min(call.Sub(b.calls[i-1]), call.Sub(over)))
		}
		for j, earlier := range b.calls[:i] {
			lead = max(lead, time.Duration(i-j)*b.interval-call.Sub(earlier))
		}
		mostIn10s = max(mostIn10s, b.callsBefore(call.Add(10*time.Second))-i)
	}
	b.t.Logf("%s: %d calls, at most %d in 10 s; the longest pause is %v", b.key, len(b.calls), mostIn10s, pause.Round(time.Millisecond))
	if want := longestRecovery + b.interval; pause > want {
		b.t.Errorf("%s: the calls have paused for %v, want at most %v", b.key, pause, want)
	}
	if lead > reportDelay {
		b.t.Errorf("%s: the calls were %v ahead of the rule, want at most %v", b.key, lead, reportDelay)
	}
}

// checkUsed checks that the quota has counted nothing but the calls, and has forgotten at most some of them.
func (b *backlog) checkUsed(s *sidecar, mayForget int) {
	b.t.Helper()
	used, calls := int(s.used(b.t, "paced", b.key)), b.callsBefore(time.Now())
	if used > calls || used < calls-mayForget {
		b.t.Errorf("%s: %d calls have used %d of the quota, want %d to %d", b.key, calls, used, calls-mayForget, calls)
	}
}
