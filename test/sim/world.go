package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/simnet"
)

// world is the machines and processes of a simulation. All methods are safe for concurrent use.
type world struct {
	sim     *Cluster
	setup   Setup
	began   time.Time
	storage storageTrouble
	flooded atomic.Bool     // a flood has filled the memory
	ended   map[string]bool // the IDs of the overrides whose end all replicas have known; belongs to checkOverrides

	mu             sync.Mutex
	hosts          []placedHost   // all so far
	disks          map[int]*disk  // by the number of the replica; 0 is the shared disk
	starting       []int          // the numbers of the processes that are in Start
	processes      []*process     // all so far
	clocks         []*clock.Clock // of all processes so far, also of those in Start
	ahead          time.Duration  // the sum of the steps that all clocks have made
	isSkewed       bool           // some clocks have made steps of their own
	hasDeadStreams bool           // some streams have ended without a word to their other end
	wasLongSlow    bool           // for a minute, so replicas have passed on and reported many requests to each other
	mayHaveTallies bool           // some fault may have caused a takeover
	keyBytes       int            // the most memory that the buckets of all keys so far can take
	cuts           []*cut         // that last
}

// The secrets of the cluster. The digest key stays the same when the secret is rotated.
const (
	secret        = "7d1f4c09be62a835"
	retiredSecret = "4be1c07a92d35f68"
	digestKey     = "d92a6f31b8c7054e"
)

// process is one life of a replica.
type process struct {
	*Replica
	number int
	role   role
	mount  *mount
	clock  *clock.Clock

	labels context.Context // of its goroutines, for package pprof

	// world.mu guards these fields.
	state        state
	paused       bool
	pauses       int
	life         span          // from Start until it has ended, or forever
	closing      time.Duration // when Close began, or forever
	disconnected time.Duration // from then on Close may have left the cluster; or forever
	closeErr     error
}

// placedHost is a host with the number of its replica.
type placedHost struct {
	*simnet.Host
	number int
}

// role says how a process differs from the others.
type role uint8

const (
	server role = iota
	smallServer
	worker // has AskOnly
)

type state uint8

const (
	running state = iota
	leaving
	ended
)

func nameOf(number int) string { return fmt.Sprint("node-", number) }

// now returns the time since the beginning of the simulation.
func (w *world) now() time.Duration { return time.Since(w.began) }

// start starts replicas at once, each on a new host. It leaves out numbers that are in use.
func (w *world) start(role role, numbers ...int) {
	var started sync.WaitGroup
	for _, n := range numbers {
		if !w.reserve(n) {
			continue
		}
		p := &process{number: n, role: role, life: span{w.now(), forever}, closing: forever, disconnected: forever}
		w.equip(p)
		host := w.newHost(n)
		started.Go(func() {
			pprof.SetGoroutineLabels(p.labels)
			p.Replica = w.sim.startWithClock(host, p.clock, func(c *cluster.Config) { w.configure(c, p) })
			w.mu.Lock()
			defer w.mu.Unlock()
			w.processes = append(w.processes, p)
			w.starting = slices.DeleteFunc(w.starting, func(other int) bool { return other == n })
		})
	}
	started.Wait()
}

// reserve reports whether a number is free, and keeps it for a process that is about to start.
func (w *world) reserve(number int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	hasNumber := func(p *process) bool { return p.number == number && p.state != ended }
	if slices.Contains(w.starting, number) || slices.ContainsFunc(w.processes, hasNumber) {
		return false
	}
	w.starting = append(w.starting, number)
	return true
}

// equip gives a process its disk and its clock.
func (w *world) equip(p *process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := 0
	if w.setup.Disks == "own" {
		id = p.number
	}
	if w.disks[id] == nil {
		w.disks[id] = newDisk()
	}
	p.mount = &mount{disk: w.disks[id], trouble: &w.storage}
	p.labels = pprof.WithLabels(context.Background(), pprof.Labels(processLabel, fmt.Sprintf("%p", p)))
	p.clock = new(clock.Clock)
	p.clock.Step(w.ahead)
	w.clocks = append(w.clocks, p.clock)
}

// stepAllClocks steps the wall clocks of all current and future processes.
func (w *world) stepAllClocks(by time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ahead += by
	for _, c := range w.clocks {
		c.Step(by)
	}
}

// newHost returns a host for a replica. It is on the outside of all cuts.
func (w *world) newHost(number int) *simnet.Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	host := w.sim.Host(len(w.hosts) + 1)
	for _, other := range w.hosts {
		w.sim.Net.SetDistance(host, other.Host, w.setup.distance(number, other.number))
	}
	for _, c := range w.cuts {
		for _, inside := range c.inside {
			c.breakLink(inside, host)
		}
	}
	w.hosts = append(w.hosts, placedHost{host, number})
	return host
}

func (w *world) configure(c *cluster.Config, p *process) {
	c.Name, c.Seeds, c.Discover = nameOf(p.number), nil, w.discover
	c.Secret, c.DigestKey = []byte(secret), []byte(digestKey)
	c.Zone, c.AskOnly = w.setup.zone(p.number), p.role == worker
	if w.setup.Distance > 0 {
		c.RequestTimeout = w.setup.timeout()
	}
	c.MaxMemory = w.maxMemory(p)
	if w.setup.Disks != "" && p.role != worker {
		c.Snapshots = p.mount
	}
}

// maxMemory returns the Config.MaxMemory of a process.
func (w *world) maxMemory(p *process) int64 {
	const smallMiB, defaultMiB = 1, 128
	if p.role == smallServer {
		return smallMiB << 20
	}
	return cmp.Or(w.setup.MemoryMiB, defaultMiB) << 20
}

// discover returns the addresses of the living processes, like the DNS name of a headless service.
func (w *world) discover(context.Context) (addresses []string, _ error) {
	time.Sleep(time.Millisecond) // so replicas that start together find each other
	for _, p := range w.living() {
		addresses = append(addresses, p.Host.Addr()+GossipPort)
	}
	return addresses, nil
}

// where returns the processes that match, sorted by their numbers. matches runs under the lock.
func (w *world) where(matches func(*process) bool) (found []*process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.processes {
		if matches(p) {
			found = append(found, p)
		}
	}
	slices.SortStableFunc(found, func(a, b *process) int { return a.number - b.number })
	return found
}

func (w *world) all() []*process {
	return w.where(func(*process) bool { return true })
}

func (w *world) living() []*process {
	return w.where(func(p *process) bool { return p.state != ended })
}

// find returns the living processes with these numbers.
func (w *world) find(numbers ...int) []*process {
	return w.where(func(p *process) bool { return p.state != ended && slices.Contains(numbers, p.number) })
}

// serving returns the processes to which a load balancer would send requests.
func (w *world) serving() []*process {
	awake := w.where(func(p *process) bool { return p.state == running && !p.paused })
	return slices.DeleteFunc(awake, func(p *process) bool { return !p.Ready() })
}

// takesRequests reports whether clients still call a process. Under Setup.Undrained they go on for
// longer than Close may take. The caller holds the lock.
func (w *world) takesRequests(p *process) bool {
	if p.state == leaving && w.setup.Undrained {
		return !p.paused && w.now()-p.closing < w.setup.closeTimeout()+time.Second
	}
	return p.state == running && !p.paused
}

// change changes the fields of a process that the lock guards, or reads them.
func (w *world) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// end ends a process without a leave message. stop is Host.Kill or Host.Crash.
func (w *world) end(p *process, stop func(*simnet.Host)) {
	w.recordEnd(p)
	p.mount.dead.Store(true)
	stop(p.Host)
	w.sim.Free(p.Replica)
}

func (w *world) recordEnd(p *process) {
	w.change(func() { p.state, p.life.to = ended, min(p.life.to, w.now()) })
}

func (w *world) isClosing(p *process) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return p.state != running
}

// close ends a process gracefully.
func (w *world) close(p *process) {
	w.change(func() { p.state, p.closing = max(p.state, leaving), min(p.closing, w.now()) })
	err := p.Close()
	// After it has left, Close only saves the snapshots and waits for its goroutines.
	afterLeaving := w.setup.closeTimeout() - promise.CloseTimeout + time.Second/2
	w.change(func() { p.closeErr, p.disconnected = err, max(p.closing, w.now()-afterLeaving) })
	w.recordEnd(p)
	p.Host.Resume() // a pause may have begun meanwhile, and would hold the last goroutines of memberlist
}

// pause stops a process for some time.
func (w *world) pause(p *process, d time.Duration) {
	w.change(func() { p.paused, p.pauses = true, p.pauses+1 })
	p.Pause()
	time.Sleep(d)
	w.change(func() {
		p.paused = false
		if p.state != ended {
			p.Resume()
		}
	})
}

// cut parts some hosts from all others, also from those that come later.
type cut struct {
	inside    []*simnet.Host
	breakLink func(inside, outside *simnet.Host)
}

// isolate cuts a group of processes off for some time.
func (w *world) isolate(group []*process, breakLink func(a, b *simnet.Host), d time.Duration) {
	c := &cut{breakLink: breakLink}
	for _, p := range group {
		c.inside = append(c.inside, p.Host)
	}
	w.change(func() {
		w.cuts = append(w.cuts, c)
		c.eachLink(w.hosts, c.breakLink)
	})
	time.Sleep(d)
	w.change(func() {
		w.cuts = slices.DeleteFunc(w.cuts, func(other *cut) bool { return other == c })
		c.eachLink(w.hosts, w.sim.Net.Heal)
		w.renewCuts()
	})
}

// renewCuts must follow each repair, in the same change. The cuts that last may need the repaired
// links.
func (w *world) renewCuts() {
	for _, c := range w.cuts {
		c.eachLink(w.hosts, c.breakLink)
	}
}

func (c *cut) eachLink(all []placedHost, f func(inside, outside *simnet.Host)) {
	for _, other := range all {
		if slices.Contains(c.inside, other.Host) {
			continue
		}
		for _, inside := range c.inside {
			f(inside, other.Host)
		}
	}
}

// unsettled says why the cluster is still busy with the last events, or returns "".
func (w *world) unsettled() string {
	var replicas []*Replica
	for _, p := range w.living() {
		replicas = append(replicas, p.Replica)
	}
	if trouble := unsettled(replicas); trouble != "" {
		return trouble
	}
	servers := w.where(func(p *process) bool { return p.state != ended && p.role != worker })
	for _, r := range replicas {
		m, unreported := r.Metrics(), r.Status().Ownership.Unreported
		lacksStandbys := m.WithoutStandby > 0 && len(servers) > 1
		if lacksStandbys || m.CopyLag > 2*w.copyTime() || unreported > 0 {
			return fmt.Sprintf("%s has copies or reports to send: %d partitions without a standby, a lag of %v, %d tokens", r.Name(), m.WithoutStandby, m.CopyLag, unreported)
		}
	}
	return ""
}

// copyTime returns the time after which the standby has a change. A copy waits for the answer to
// the last one.
func (w *world) copyTime() time.Duration { return CopyDelay + 4*w.setup.Distance }

// logs returns the logs of all processes so far.
func (w *world) logs() map[*process]string {
	logs := map[*process]string{}
	for _, p := range w.all() {
		logs[p] = p.Log.String()
	}
	return logs
}

// numbersOf returns the numbers of the processes, each once.
func numbersOf(processes []*process) []int {
	numbers := map[int]bool{}
	for _, p := range processes {
		numbers[p.number] = true
	}
	return slices.Sorted(maps.Keys(numbers))
}

// staysUntil returns when the process began to close, or ended.
func (p *process) staysUntil() time.Duration { return min(p.closing, p.life.to) }
