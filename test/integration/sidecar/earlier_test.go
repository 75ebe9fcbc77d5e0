//go:build programs && nightly

package sidecar

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/processes/earlier"
)

// earlierFiles returns a directory with the clients of earlier.Commit, and their drivers.
func earlierFiles(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	runIn(t, root, "git", "archive", "--output", filepath.Join(dir, "files.tar"), earlier.Commit, "clients", earlierDrivers)
	runIn(t, dir, "tar", "xf", "files.tar")
	return dir
}

const earlierDrivers = "test/integration/sidecar/testdata/drivers"

// earlierProject is like project, with the files of earlierFiles.
func (k clientKind) earlierProject(t *testing.T, files string) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "project")
	setup.Must(t, os.CopyFS(dir, os.DirFS(filepath.Join(files, earlierDrivers))))
	setup.Must(t, os.CopyFS(filepath.Join(dir, k.language.installed), os.DirFS(filepath.Join(files, k.language.source))))
	return dir
}

// The clients of earlier.Commit get a stream from today's sidecar, and all their methods work with it.
func TestEarlierClients(t *testing.T) {
	t.Parallel()
	files := earlierFiles(t)
	s := startSidecars(t, 1, "rules: {api: 3/day fixed, roomy: 100/day, one: 1 concurrent, paced: 1/2 seconds; 100/day fixed}")[0]
	var kinds group
	defer kinds.Wait()
	for _, kind := range clientKinds {
		kinds.run(t, kind.name, func(t *testing.T) {
			c := kind.start(t, kind.earlierProject(t, files), s.env()...).newClient(t, fields{})
			c.awaitStream()
			of := func(rule string, pairs ...any) fields { return with(fields{"rule": rule, "key": t.Name()}, pairs...) }

			c.take(of("api", "cost", 3)).ok().settle(2).ok()
			c.take(of("api")).ok()
			c.take(of("api")).want("Denied")

			holder := c.slot(of("one")).holding()
			c.slot(of("one")).want("Denied")
			waiter := c.slot(of("one", "wait", 60))
			holder.send("end").ok()
			waiter.holding().send("end").ok()

			var waits []*job
			for range 5 { // the later ones get tickets
				waits = append(waits, c.wait(of("paced", "wait", 60)))
			}
			for _, j := range waits {
				j.ok()
			}
			waits[0].tookAtLeast(7 * time.Second) // a turn may be charged a little before its time
			if got := s.used(t, "paced", t.Name()); got != 5 {
				t.Errorf("five turns have used %d tokens, want 5", got)
			}

			c.block(of("roomy", "seconds", 600)).ok()
			c.take(of("roomy")).want("Denied")
		})
	}
}

const (
	processesOfAKind = 10
	// longestFailing is how long a process may go on failing after a crash or a freeze.
	longestFailing = 2 * time.Second
	// freezeFailures is how many calls a process may lose before it leaves a frozen sidecar after a second.
	freezeFailures = int(time.Second/callInterval) + 1
	// crashFailures is how many calls a process may have in flight at a crash.
	crashFailures = 1
)

// startFleet starts the processes of each kind of client.
func startFleet(t *testing.T) map[string]*driver {
	fleet := map[string]*driver{}
	for _, kind := range clientKinds {
		dir := kind.project(t)
		for i := range processesOfAKind {
			fleet[fmt.Sprint(kind.name, " ", i)] = kind.start(t, dir)
		}
	}
	return fleet
}

// callersBehind returns a caller in each process of a fleet.
func callersBehind(t *testing.T, balancer *sidecar, fleet map[string]*driver) (callers []*caller) {
	for name, d := range fleet {
		callers = append(callers, &caller{name: name, client: d.newClient(t, fields{"url": "http://" + balancer.api})})
	}
	return callers
}

// Thirty processes call a tier through faults. It needs a machine that is mostly idle.
func TestFaultsBehindBalancers(t *testing.T) {
	fleet := startFleet(t)
	for _, p := range tierProxies {
		t.Run(p.name, func(t *testing.T) {
			sidecars := startSidecars(t, 3, callersRules)
			balancer := p.start(t, sidecars)
			callers := callersBehind(t, balancer, fleet)
			for _, c := range callers {
				c.client.awaitStream()
			}
			mostHit := len(callers) * 2 / 3 // a sidecar has a third of the streams, or half after the restarts
			check := func(name string, perProcess int, fault func()) {
				callDuring(t, callers, func() {
					fault()
					awaitCluster(t, sidecars)
					awaitSuccesses(t, callers, 10) // HAProxy needs two health checks to notice the sidecar
				})
				checkFailures(t, name, callers, mostHit*perProcess)
			}

			callDuring(t, callers, func() { restartAll(t, sidecars, callers) })
			checkNoFailure(t, "a rolling restart", callers)

			// A fault drives all streams from its sidecar, so each of these hits one that has had time to get some.
			check("a freeze", freezeFailures, func() {
				s := sidecars[0]
				setup.Must(t, s.process.Signal(syscall.SIGSTOP))
				time.Sleep(25 * time.Second) // the calls of the first 10 s time out
				setup.Must(t, s.process.Signal(syscall.SIGCONT))
			})
			check("a crash", crashFailures, func() {
				s := sidecars[1]
				_ = s.stop(syscall.SIGKILL) // reports the signal
				time.Sleep(3 * time.Second)
				s.start()
			})

			callDuring(t, callers, func() {
				p.reload(t, balancer)
				time.Sleep(65 * time.Second) // until all streams of the old worker have ended
			})
			checkNoFailure(t, "a reload", callers)
		})
	}
}

// checkFailures bounds the failed calls of all callers, and the time for which each of them fails.
func checkFailures(t *testing.T, fault string, callers []*caller, most int) {
	t.Helper()
	got, gotPeriod := sumFailures(callers)
	t.Logf("%s: %d calls have failed, of one process for up to %v", fault, got, gotPeriod)
	if got > most {
		t.Errorf("%s: %d calls have failed, want at most %d", fault, got, most)
	}
	if gotPeriod > longestFailing {
		t.Errorf("%s: a process went on failing for %v, want at most %v", fault, gotPeriod, longestFailing)
	}
}

// sumFailures returns the number of failed calls, and the longest time between the starts of two that
// one caller has made.
func sumFailures(callers []*caller) (count int, period time.Duration) {
	for _, c := range callers {
		if failed := c.failures(); len(failed) > 0 {
			count += len(failed)
			period = max(period, failed[len(failed)-1].began.Sub(failed[0].began))
		}
	}
	return count, period.Round(time.Millisecond)
}
