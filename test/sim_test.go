package test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/simnet"
)

const (
	latency    = simnet.DefaultLatency // one way
	roundTrip  = 2 * latency
	gossipPort = ":7946"

	// requestTimeout is the default of cluster.Config.RequestTimeout.
	requestTimeout = 50 * time.Millisecond
	// slowTime is the time after which an asker takes the owner for silent, or a bit less.
	slowTime = requestTimeout * 2 / 5
	// denialTime is the longest time for which a replica repeats a denial of the owner.
	denialTime = 500 * time.Millisecond
	// copyTime is the time after which the standby has a change.
	copyTime = 110 * time.Millisecond
	// settleTime is long enough for any change of the members, a crash included.
	settleTime = 15 * time.Second
)

// TestMain lets the garbage collector run less often, because the tests start hundreds of replicas.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

// sim is a cluster with simulated time, on a network in memory. The clock stands still while a
// goroutine works. The replicas are node-1 on the host 10.0.0.1, node-2 on 10.0.0.2 and so on.
type sim struct {
	*testing.T
	net      *simnet.Net
	random   *rand.Rand
	seeds    []string // of the replicas that start from now on; nil means some running replicas
	replicas []*replica
	started  int
	past     []*replica // all replicas so far

	mu sync.Mutex // held while replicas changes, so that another goroutine can call ready
}

// replica is a node and its host.
type replica struct {
	*cluster.Node
	sim  *sim
	host *simnet.Host
	log  *logText
}

// simulate runs a test on an empty network. The test fails if a goroutine is left over at the end.
func simulate(t *testing.T, f func(s *sim)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { f(newSim(t)) })
}

func newSim(t *testing.T) *sim {
	t.Cleanup(simnet.Drain)
	s := &sim{T: t, net: simnet.New(simnet.Options{Seed: 1}), random: rand.New(rand.NewPCG(1, 1))}
	t.Cleanup(s.end)
	return s
}

// simulateReplicas is simulate with n replicas that are ready.
func simulateReplicas(t *testing.T, n int, f func(s *sim)) {
	t.Helper()
	simulate(t, func(s *sim) {
		s.start(n)
		s.settle()
		f(s)
	})
}

// option changes the configuration of a replica.
type option func(*cluster.Config)

// start starts n more replicas at once.
func (s *sim) start(n int, options ...option) (started []*replica) {
	s.Helper()
	for range n {
		s.started++
		name := func(c *cluster.Config) { c.Name = fmt.Sprint("node-", s.started) }
		started = append(started, s.startOn(s.host(s.started), append([]option{name}, options...)...))
	}
	s.add(started...)
	return started
}

func (s *sim) add(replicas ...*replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicas = append(s.replicas, replicas...)
}

func (s *sim) remove(r *replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicas = s.others(r)
}

// ready returns the replicas that receive requests.
func (s *sim) ready() []*replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.replicas), func(r *replica) bool { return !r.Ready() })
}

func (s *sim) host(n int) *simnet.Host { return s.net.Host(fmt.Sprint("10.0.0.", n)) }

// startOn starts a replica on a host, and leaves s.replicas unchanged.
func (s *sim) startOn(host *simnet.Host, options ...option) *replica {
	s.Helper()
	r := &replica{sim: s, host: host, log: &logText{}}
	config := cluster.Config{
		Cluster: "shoal", Bind: "0.0.0.0" + gossipPort, Seeds: s.findSeeds(), Insecure: true, Network: host,
		Log: slog.New(slog.NewTextHandler(r.log, nil)),
	}
	for _, change := range options {
		change(&config)
	}
	var err error
	if r.Node, err = cluster.Start(s.Context(), config); err != nil {
		s.Fatal(err)
	}
	s.past = append(s.past, r)
	return r
}

// end closes all replicas at once, on a calm network. So the replicas hear that all members leave, and
// spend no processor time on transfers.
func (s *sim) end() {
	s.calm()
	var closed sync.WaitGroup
	for _, r := range s.past {
		closed.Go(func() { _ = r.Close(context.Background()) }) // an error is certain for some replicas
	}
	closed.Wait()
	for _, r := range s.past {
		if s.Failed() {
			s.Logf("log of %s:\n%s", r.Name(), r.log)
		}
	}
}

// findSeeds returns the seeds for the next replica.
func (s *sim) findSeeds() (seeds []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seeds != nil {
		return s.seeds
	}
	for _, r := range s.replicas[:min(3, len(s.replicas))] { // the others hear of the replica by gossip
		seeds = append(seeds, r.host.Addr()+gossipPort)
	}
	if seeds == nil {
		seeds = []string{"10.0.0.1" + gossipPort}
	}
	return seeds
}

// startAlone starts a standalone replica.
func (s *sim) startAlone() *replica {
	return s.startOn(s.net.Host("10.0.1.1"), func(c *cluster.Config) { *c = cluster.Config{} })
}

// join starts one more replica, and waits until the cluster has settled.
func (s *sim) join() *replica {
	s.Helper()
	r := s.start(1)[0]
	s.settle()
	return r
}

// leave ends a replica gracefully.
func (s *sim) leave(r *replica) {
	s.Helper()
	s.remove(r)
	if err := r.Close(context.Background()); err != nil {
		s.Errorf("%s: Close: %v", r.Name(), err)
	}
}

// restart ends a replica gracefully, and starts its successor on the same host.
func (s *sim) restart(r *replica) *replica {
	s.Helper()
	s.leave(r)
	return s.replace(r, r.host)
}

// replace starts the successor of a replica that has ended.
func (s *sim) replace(r *replica, host *simnet.Host) *replica {
	s.Helper()
	next := s.startOn(host, func(c *cluster.Config) { c.Name = r.Name() })
	s.add(next)
	return next
}

// kill ends the process of a replica, like kill -9.
func (s *sim) kill(r *replica) {
	s.remove(r)
	r.host.Kill()
	s.free(r)
}

// crash switches the host of a replica off. The other replicas notice only the silence.
func (s *sim) crash(r *replica) {
	s.remove(r)
	r.host.Crash()
	s.free(r)
}

// free ends the goroutines of a replica whose host is dead. So no replica hears a farewell.
func (s *sim) free(r *replica) { go func() { _ = r.Close(context.Background()) }() }

// others returns the replicas without some of them.
func (s *sim) others(without ...*replica) []*replica {
	return slices.DeleteFunc(slices.Clone(s.replicas), func(r *replica) bool { return slices.Contains(without, r) })
}

// any returns a random replica.
func (s *sim) any() *replica { return s.replicas[s.random.IntN(len(s.replicas))] }

// between returns a random time.
func (s *sim) between(from, to time.Duration) time.Duration {
	return from + time.Duration(s.random.Int64N(int64(to-from)))
}

// calm ends all troubles of the network.
func (s *sim) calm() {
	s.net.HealAll()
	s.net.SetLoss(0)
	s.net.SetLatency(latency)
	for _, r := range s.replicas {
		r.host.SetDelay(0)
	}
}

func hosts(replicas []*replica) (hosts []*simnet.Host) {
	for _, r := range replicas {
		hosts = append(hosts, r.host)
	}
	return hosts
}

// settle waits until the cluster has settled, and returns how long that took.
func (s *sim) settle() time.Duration {
	s.Helper()
	return s.settleWithin(settleTime, s.replicas...)
}

// settleWithin waits until some replicas are ready, see exactly each other, and together own
// each partition once.
func (s *sim) settleWithin(limit time.Duration, replicas ...*replica) time.Duration {
	s.Helper()
	began := time.Now()
	for {
		trouble := unsettled(replicas)
		if trouble == "" {
			return time.Since(began)
		}
		if time.Since(began) >= limit {
			s.Fatalf("not settled after %v: %s", limit, trouble)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// unsettled says why the replicas have not settled as one cluster, or returns "".
func unsettled(replicas []*replica) string {
	owned := 0
	for _, r := range replicas {
		m := r.Metrics()
		owned += m.Ownership.Owned
		switch {
		case !r.sees(replicas):
			return fmt.Sprintf("%s sees %+v", r.Name(), r.Members())
		case !m.Ready, m.Unreachable+m.Disagreeing > 0, m.Ownership.Sending+m.Ownership.Uncertain > 0:
			return fmt.Sprintf("%s: %+v", r.Name(), m)
		}
	}
	if owned != 4096 && len(replicas) > 0 {
		return fmt.Sprintf("%d of 4096 partitions are owned", owned)
	}
	return ""
}

// sees reports whether the members for r are exactly these replicas.
func (r *replica) sees(replicas []*replica) bool {
	members := r.Members()
	return len(members) == len(replicas) && !slices.ContainsFunc(replicas, func(other *replica) bool {
		return !slices.ContainsFunc(members, func(m cluster.Member) bool {
			return m.Name == other.Name() && m.Address == other.address()
		})
	})
}

// address returns the address for requests of other replicas.
func (r *replica) address() string {
	for _, m := range r.Members() {
		if m.Self {
			return m.Address
		}
	}
	return ""
}

// keyOf returns a key that is assigned to the replica: a different key for each n.
func (r *replica) keyOf(rule *bucket.Rule, n int) string {
	for i := 0; ; i++ {
		key := fmt.Sprint(rule.Name(), " ", i)
		if r.Owner(rule, key) != r.Name() {
			continue
		}
		if n == 0 {
			return key
		}
		n--
	}
}

// take is Take without an error.
func (r *replica) take(rule *bucket.Rule, key string, tokens int64) bucket.Decision {
	r.sim.Helper()
	d, err := r.Take(r.sim.Context(), rule, key, tokens)
	if err != nil {
		r.sim.Errorf("%s: Take: %v", r.Name(), err)
	}
	return d
}

// left returns the tokens left in the bucket of a key.
func (r *replica) left(rule *bucket.Rule, key string) int64 {
	r.sim.Helper()
	d, err := r.Peek(r.sim.Context(), rule, key, 0)
	if err != nil || d.Degraded {
		r.sim.Errorf("%s: Peek: %+v, %v", r.Name(), d, err)
	}
	return d.Remaining
}

func (r *replica) refund(rule *bucket.Rule, key string, receipt bucket.Receipt) {
	r.sim.Helper()
	if err := r.Refund(r.sim.Context(), rule, key, receipt); err != nil {
		r.sim.Errorf("%s: Refund: %v", r.Name(), err)
	}
}

func (r *replica) reset(rule *bucket.Rule, key string) {
	r.sim.Helper()
	if err := r.Reset(r.sim.Context(), rule, key); err != nil {
		r.sim.Errorf("%s: Reset: %v", r.Name(), err)
	}
}

// logText keeps the log of a replica.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func (l *logText) has(text string) bool { return strings.Contains(l.String(), text) }
