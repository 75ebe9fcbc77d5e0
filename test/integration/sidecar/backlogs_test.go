//go:build programs && nightly

package sidecar

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/processes/earlier"
)

// The last limit of paced and few only counts the charges.
const backlogRules = `rules:
  tokens: 60000/minute
  paced: 4/second burst 1; 10000/day fixed
  few: 1/second burst 1; 10000/day fixed
  slots: 8 concurrent
`

const (
	// backlogPeriod is how long the workers keep coming back.
	backlogPeriod = 100 * time.Second
	// workInASlot is long beside the time that a slot needs to reach the next worker, which the ideal
	// rate ignores. Through the test's processes and a proxy, that is about 40 ms on two busy cores.
	workInASlot = 2 * time.Second
	// processesOfAPool share the workers. One process takes only 32 places, and the queue at the sidecars
	// must be longer than one call may last.
	processesOfAPool = 5
)

// A balancer starts a proxy in front of sidecars, which gives up on a silent call after 30 s.
type balancer struct {
	name  string
	start func(*testing.T, []*sidecar) (url string)
}

var balancers30s = []balancer{
	{"HAProxy", func(t *testing.T, sidecars []*sidecar) string {
		return "http://" + startBalancer(t, sidecars, " 40s", " 30s").api
	}},
	{"nginx", func(t *testing.T, sidecars []*sidecar) string {
		var servers strings.Builder
		for _, s := range sidecars {
			fmt.Fprintf(&servers, "server %s max_fails=0; ", s.api)
		}
		const site = `server { listen 127.0.0.1:8080; location / { proxy_pass http://shoal; proxy_set_header Host $host; proxy_read_timeout 30s; } }`
		return startNginx(t, "upstream shoal { "+servers.String()+"}\n"+site)
	}},
}

// A pool is the workers of one client behind one balancer. They share a key.
type pool struct {
	t       *testing.T
	key     string
	clients []*client

	workers sync.WaitGroup
	granted atomic.Int64 // in all
	inTime  atomic.Int64 // within backlogPeriod of the first
	first   atomic.Pointer[time.Time]
}

// startWorkers starts n workers, which repeat a job until backlogPeriod after the first grant.
func (p *pool) startWorkers(n int, op string, args fields) {
	for i := range n {
		p.workers.Go(func() {
			for p.run(p.clients[i%len(p.clients)], op, args) && !p.isOver() {
			}
		})
	}
}

func (p *pool) isOver() bool {
	first := p.first.Load()
	return first != nil && time.Since(*first) >= backlogPeriod
}

// run makes one call, or works in a slot. It fails the test unless that succeeds.
func (p *pool) run(c *client, op string, args fields) bool {
	j := c.start(order{Op: op, Args: with(args, "key", p.key)})
	o := j.next()
	if o.Kind == "ok" || o.Kind == "holding" {
		p.first.CompareAndSwap(nil, new(time.Now()))
		p.granted.Add(1)
		if !p.isOver() {
			p.inTime.Add(1)
		}
	}
	if o.Kind == "holding" {
		time.Sleep(workInASlot)
		o = j.send("end").next()
	}
	if o.Kind != "ok" {
		p.t.Errorf("%s(%v) = %s %q after %v, want ok", op, args, o.Kind, o.Message, time.Since(j.began))
	}
	return o.Kind == "ok"
}

// checkRate waits for the workers, and checks that they have made at least 95 % of the ideal calls.
func (p *pool) checkRate(ideal int64) {
	p.workers.Wait()
	got := p.inTime.Load()
	p.t.Logf("%d calls of ideally %d", got, ideal)
	// A busy machine can report the first grant late, and so stretch the period a little.
	if got < ideal*95/100 || got > ideal*105/100 {
		p.t.Errorf("%d calls have passed in %v, want %d within 5 %%", got, backlogPeriod, ideal)
	}
}

// checkCharges checks that a rule has charged each call once, but for a tolerance.
func (p *pool) checkCharges(s *sidecar, rule string, tolerance int64) {
	used, calls := s.used(p.t, rule, p.key), p.granted.Load()
	p.t.Logf("%d charges for %d calls", used, calls)
	if used < calls-tolerance || used > calls+tolerance {
		p.t.Errorf("%d calls have used %d of the quota, want a difference of at most %d", calls, used, tolerance)
	}
}

// Workers in backlogs of over 30 s all get their turns, and keep the provider busy, behind proxies
// that cut long calls. It needs a machine that is mostly idle.
func TestBacklogsBehindBalancers(t *testing.T) {
	t.Parallel()
	today, before := program.BuildSidecar(t), earlier.Program(t, "cmd/shoal")
	drivers := map[clientKind][]*driver{}
	for _, kind := range clientKinds {
		dir := kind.project(t)
		for range processesOfAPool {
			drivers[kind] = append(drivers[kind], kind.start(t, dir))
		}
	}
	// inEachPool runs a test with each client behind each balancer. meanwhile runs once, as soon as each
	// pool has called isWaiting.
	inEachPool := func(t *testing.T, sidecars []*sidecar, test func(p *pool, isWaiting func()), meanwhile func()) {
		var pools group
		var waiting sync.WaitGroup
		defer pools.Wait()
		for _, b := range balancers30s {
			url := b.start(t, sidecars)
			for _, kind := range clientKinds {
				waiting.Add(1)
				isWaiting := sync.OnceFunc(waiting.Done)
				pools.Go(func() {
					defer isWaiting() // also if the subtest fails, or isn't selected
					t.Run(b.name+"/"+kind.name, func(t *testing.T) {
						p := &pool{t: t, key: t.Name()}
						defer p.workers.Wait()
						for _, d := range drivers[kind] {
							p.clients = append(p.clients, d.newClient(t, fields{"url": url}))
						}
						test(p, isWaiting)
					})
				})
			}
		}
		waiting.Wait()
		meanwhile()
	}
	nothing, paced := func() {}, fields{"rule": "paced", "wait": 90}
	calm := startSidecarsOf(t, today, 3, backlogRules)
	restarted, crashed := startSidecarsOf(t, today, 3, backlogRules), startSidecarsOf(t, today, 3, backlogRules)
	upgraded := startSidecarsOf(t, before, 3, backlogRules)

	var stories group
	defer stories.Wait()
	stories.run(t, "a large call among small ones", func(t *testing.T) {
		inEachPool(t, calm, func(p *pool, _ func()) {
			p.startWorkers(50, "wait", fields{"rule": "tokens", "cost": 500, "wait": 60})
			program.AwaitTrue(p.t, "the end of the burst", func() bool { return p.granted.Load() > 125 })
			began := time.Now()
			p.run(p.clients[0], "wait", fields{"rule": "tokens", "cost": 3000, "wait": 60})
			p.t.Logf("the large call has waited for %v", time.Since(began).Round(time.Second))
			p.checkRate((60_000+100_000-3000)/500 + 1)
		}, nothing)
	})
	stories.run(t, "turns", func(t *testing.T) {
		inEachPool(t, calm, func(p *pool, _ func()) {
			p.startWorkers(150, "wait", paced)
			p.checkRate(400)
			p.checkCharges(calm[0], "paced", 0)
		}, nothing)
	})
	stories.run(t, "slots", func(t *testing.T) {
		inEachPool(t, calm, func(p *pool, _ func()) {
			p.startWorkers(150, "slot", fields{"rule": "slots", "wait": 90})
			p.checkRate(400)
		}, nothing)
	})
	stories.run(t, "a rolling restart", func(t *testing.T) {
		inEachPool(t, restarted, func(p *pool, isWaiting func()) {
			p.startWorkers(150, "wait", paced)
			program.AwaitTrue(p.t, "a backlog", func() bool { return p.granted.Load() > 40 })
			isWaiting()
			p.checkRate(400)
			p.checkCharges(restarted[0], "paced", 0)
		}, func() { deploy(t, restarted, today) })
	})
	stories.run(t, "a crash", func(t *testing.T) {
		inEachPool(t, crashed, func(p *pool, isWaiting func()) {
			for i := range 30 {
				p.workers.Go(func() { p.run(p.clients[i%len(p.clients)], "wait", fields{"rule": "few", "wait": 90}) })
			}
			program.AwaitTrue(p.t, "a line", func() bool { return crashed[1].usage(p.t, "few", p.key).Waiting >= 20 })
			isWaiting()
			p.workers.Wait()
			p.t.Logf("30 calls took %v", time.Since(*p.first.Load()).Round(100*time.Millisecond))
			// The crash can lose the copy of the last charge, or the answer that grants it.
			p.checkCharges(crashed[1], "few", 1)
		}, func() {
			awaitCopies(t, crashed)
			_ = crashed[0].stop(syscall.SIGKILL) // reports the signal
		})
	})
	// While the builds are mixed, a restart can cost turns.
	stories.run(t, "earlier sidecars, an upgrade and a rollback", func(t *testing.T) {
		inEachPool(t, upgraded, func(p *pool, isWaiting func()) {
			p.startWorkers(30, "wait", paced)
			slots := &pool{t: p.t, key: p.key, clients: p.clients}
			slots.startWorkers(30, "slot", fields{"rule": "slots", "wait": 90})
			defer slots.workers.Wait()
			program.AwaitTrue(p.t, "a backlog", func() bool { return p.granted.Load() > 60 })
			isWaiting()
			p.workers.Wait()
			p.t.Logf("%d turns and %d slots of ideally 400", p.inTime.Load(), slots.inTime.Load())
			if got := p.inTime.Load(); got > 420 {
				p.t.Errorf("%d calls have passed in %v, want about 400 at most", got, backlogPeriod)
			}
		}, func() {
			deploy(t, upgraded, today)
			time.Sleep(15 * time.Second) // all workers get places
			deploy(t, upgraded, before)
		})
	})
}

// deploy restarts one sidecar after the other with a program.
func deploy(t *testing.T, sidecars []*sidecar, shoal string) {
	for _, s := range sidecars {
		setup.Must(t, s.stop(syscall.SIGTERM))
		s.program = shoal
		s.start()
		awaitCluster(t, sidecars)
		time.Sleep(2 * time.Second) // HAProxy needs two health checks to notice the sidecar
	}
}
