//go:build programs && nightly

package sidecar

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/processes/earlier"
)

// earlierKinds are the clients that earlier.Commit has.
var earlierKinds = []clientKind{blockingPython, nodeClient}

func readEarlier(t *testing.T, path string) string {
	t.Helper()
	return program.Must(t, exec.Command("git", "show", earlier.Commit+":"+path))
}

// earlierProject returns a directory with a copy of the single file that a client was at earlier.Commit.
func (l language) earlierProject(t *testing.T) (dir string) {
	t.Helper()
	dir, file := t.TempDir(), "shoal"+l.extension
	write(t, dir, file, readEarlier(t, "clients/"+file))
	// The driver for Node.js imports the package, so let the project be that.
	write(t, dir, "package.json", `{"name": "shoal-ratelimit", "exports": "./shoal.mjs"}`)
	return withDrivers(t, dir)
}

// Copies of the earlier clients pass their own tests with today's sidecar. They take no ticket for a
// turn either.
func TestEarlierClients(t *testing.T) {
	t.Parallel()
	s := startSidecars(t, 1, "rules: {api: 3/day fixed, rows: 100/day fixed, one: 1 concurrent, many: 50 concurrent, paced: 1/2 seconds}")[0]
	for _, kind := range earlierKinds {
		t.Run(kind.name, func(t *testing.T) {
			l := kind.language
			tests := readEarlier(t, "test/integration/sidecar/testdata/clients/tests"+l.extension)
			must(t, program.Start(t, l.command(t, l.earlierProject(t), tests, s.env()...)).Wait())

			c := kind.start(t, l.earlierProject(t), s.env()...).newClient(t, fields{})
			var jobs []*job
			for range 5 {
				jobs = append(jobs, c.wait(fields{"rule": "paced", "key": t.Name(), "wait": 60}))
			}
			for _, j := range jobs {
				j.ok()
			}
			jobs[0].tookAtLeast(8 * time.Second)
		})
	}
}

// callInterval is the time between two calls of a caller, whether or not the first has ended.
const callInterval = 100 * time.Millisecond

// A caller is a client behind a balancer of its own, whose round robin then treats all callers alike.
type caller struct {
	name            string
	client          *client
	yardstick       *caller // the earlier client behind the same kind of balancer, or nil for that one
	calls, failures atomic.Int64
}

// callDuring lets the callers call steadily during a fault, and waits for the end of those calls.
func callDuring(callers []*caller, fault func()) {
	var calls sync.WaitGroup
	defer calls.Wait()
	over := make(chan struct{})
	defer close(over)
	for _, c := range callers {
		c.calls.Store(0)
		c.failures.Store(0)
		calls.Go(func() {
			for tick := time.Tick(callInterval); ; {
				select {
				case <-over:
					return
				case <-tick:
				}
				j := c.client.take(fields{"rule": "api", "key": fmt.Sprint(c.calls.Add(1) % 100)})
				calls.Go(func() {
					if j.next().Kind != "ok" {
						c.failures.Add(1)
					}
				})
			}
		})
	}
	fault()
}

// Behind a balancer, a fault of one sidecar fails no more calls than with the earlier clients, which had
// no streams. Each sidecar has each fault in turn, so a client that keeps to one of them would meet it.
func TestFaultsBehindBalancers(t *testing.T) {
	t.Parallel()
	sidecars := startSidecars(t, 3, "rules: {api: 1000000/minute}")
	var callers []*caller
	for _, b := range balancers30s {
		add := func(name string, d *driver, yardstick *caller) *caller {
			c := &caller{name: b.name + ", " + name, client: d.newClient(t, fields{"url": b.start(t, sidecars)}), yardstick: yardstick}
			c.client.take(fields{"rule": "api", "key": "first"}).ok()
			callers = append(callers, c)
			return c
		}
		yardsticks := map[language]*caller{}
		for _, kind := range earlierKinds {
			yardsticks[kind.language] = add("earlier "+kind.name, kind.start(t, kind.language.earlierProject(t)), nil)
		}
		for _, kind := range clientKinds {
			add(kind.name, kind.start(t, kind.project(t)), yardsticks[kind.language])
		}
	}

	restartAfter := func(signal os.Signal) func(*sidecar) {
		return func(s *sidecar) {
			_ = s.stop(signal) // reports SIGKILL
			time.Sleep(3 * time.Second)
			s.start()
		}
	}
	freeze := func(s *sidecar) {
		must(t, s.process.Signal(syscall.SIGSTOP))
		time.Sleep(20 * time.Second) // the clients' timeout is 15 s
		must(t, s.process.Signal(syscall.SIGCONT))
	}
	for name, fault := range map[string]func(*sidecar){"restart": restartAfter(syscall.SIGTERM), "crash": restartAfter(syscall.SIGKILL), "freeze": freeze} {
		for _, s := range sidecars {
			callDuring(callers, func() {
				time.Sleep(2 * time.Second) // HAProxy needs two health checks to notice the previous sidecar
				fault(s)
				awaitCluster(t, sidecars)
			})
			for _, c := range callers {
				got := c.failures.Load()
				t.Logf("%s, %s: %d of %d calls have failed", name, c.name, got, c.calls.Load())
				// The balancers' health checks are up to 0.5 s apart, in which a sidecar gets two calls.
				// One more may be in flight.
				if c.yardstick != nil && got > c.yardstick.failures.Load()+3 {
					t.Errorf("%s, %s: %d calls have failed, want about %d at most", name, c.name, got, c.yardstick.failures.Load())
				}
			}
		}
	}
}
