package cluster_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/ring"
	"github.com/shoal-dev/shoal/test/sim"
)

var seeds = flag.Int("seeds", 1, "the number of random schedules of each kind")

// A cluster with changing members decides exactly like a single replica. The requests follow each
// other, and the network takes no time. So every difference is a bug: a token too many, or a
// denial too early.
//
// For a longer search: go test ./test/cluster -run Equals -seeds 200
func TestClusterEqualsOneReplica(t *testing.T) {
	sim.Long(t)
	for _, kind := range []struct {
		name    string
		changes []change
		atOnce  int
	}{
		{"graceful", []change{join, leave, restart}, 1},
		{"crashes", []change{join, leave, kill, crash}, 1},
		{"two at once", []change{join, leave, restart}, 2},
	} {
		for seed := range *seeds {
			t.Run(fmt.Sprint(kind.name, "/seed ", seed), func(t *testing.T) {
				sim.Run(t, func(s *sim.Cluster) {
					s.Random = rand.New(rand.NewPCG(uint64(seed), 0))
					s.Net.SetLatency(0)
					s.Start(firstReplicas)
					s.Settle()
					p := newPair(s)
					for _, step := range drawSteps(uint64(seed), kind.changes, kind.atOnce) {
						p.play(step)
					}
					p.requests(time.Second)
					if p.denied < p.count/10 || p.denied > p.count*9/10 || p.count < 500 {
						s.Errorf("%d of %d requests were denied, which tests too little", p.denied, p.count)
					}
				})
			})
		}
	}
}

// change is a change of the members.
type change struct {
	name string
	// begin returns at once. end takes the time of the change.
	begin func(s *sim.Cluster, r *sim.Replica) (end func())
	// growth is what the change adds to the number of replicas.
	growth int
	// crash means that the next owner lacks the last charges, and ignores refunds of all
	// earlier charges.
	crash bool
}

var (
	join  = change{"join", func(s *sim.Cluster, _ *sim.Replica) func() { s.Start(1); return func() {} }, +1, false}
	leave = change{"leave", func(s *sim.Cluster, r *sim.Replica) func() {
		s.Remove(r)
		return func() { s.Leave(r) }
	}, -1, false}
	restart = change{"restart", func(s *sim.Cluster, r *sim.Replica) func() {
		s.Remove(r)
		return func() { s.Restart(r) }
	}, 0, false}
	kill  = change{"kill", func(s *sim.Cluster, r *sim.Replica) func() { s.Kill(r); return func() {} }, -1, true}
	crash = change{"crash", func(s *sim.Cluster, r *sim.Replica) func() { s.Crash(r); return func() {} }, -1, true}
)

// step is a calm time, and then some changes at once.
type step struct {
	calm    time.Duration
	changes []change
	victims []int // for each change, an index into the list of the replicas, sorted by name
}

// drawSteps draws all changes in advance, with a generator of their own. The number of requests
// depends on gossip, so a generator that also drew the requests would tell another story in each
// run.
func drawSteps(seed uint64, choices []change, atOnce int) []step {
	random := rand.New(rand.NewPCG(seed, 1))
	steps, replicas := make([]step, 4), firstReplicas
	for i := range steps {
		s := &steps[i]
		s.calm = time.Duration(random.Int64N(int64(500 * time.Millisecond)))
		for range atOnce {
			c := choices[random.IntN(len(choices))]
			switch {
			case replicas > 5:
				c = leave
			case replicas < 4:
				c = join
			}
			s.changes, s.victims = append(s.changes, c), append(s.victims, random.IntN(replicas))
			replicas += c.growth
		}
	}
	return steps
}

const firstReplicas = 4

// pair sends the same requests to a cluster and to a single replica.
type pair struct {
	*sim.Cluster
	one      *sim.Replica
	rules    []*bucket.Rule
	receipts []receipts
	refilled map[string]refill    // by rule and key
	lastTurn map[string]time.Time // of the latest charge, by rule and key
	log      map[string][]string  // the requests of a key
	during   string
	crashed  bool // so the standby may have to decide
	count    int
	denied   int
}

// refill is the last refund or reset of a key. Other replicas may repeat an earlier denial.
type refill struct {
	by *sim.Replica
	at time.Time
}

// receipts has the receipts for a charge. requester has given the first receipt, and must refund.
type receipts struct {
	requester *sim.Replica
	rule      *bucket.Rule
	key       string
	turn      time.Time // when the request may run; under a leaky bucket that can lie ahead
	many, one bucket.Receipt
}

func newPair(s *sim.Cluster) *pair {
	p := &pair{Cluster: s, one: s.StartAlone(), refilled: map[string]refill{}, lastTurn: map[string]time.Time{}, log: map[string][]string{}}
	for i, limits := range []string{
		"5/second", "60/minute", "3/second; 100/minute", "9/hour", "999999937/minute", "4/second leaky burst 9",
		"8/second fixed", "50/minute fixed aligned; 4/second", "7/second sliding", "9/second log",
		"20/hour; penalty 5/minute", "30/day calendar",
	} {
		p.rules = append(p.rules, bucket.MustRule(fmt.Sprint("rule ", i), limits))
	}
	return p
}

// play makes the changes of a step, while requests continue.
func (p *pair) play(s step) {
	p.requests(s.calm)
	var begun []func()
	var names strings.Builder
	for i, c := range s.changes {
		if c.crash {
			p.awaitExactCopies()
			p.receipts, p.crashed = nil, true
		}
		names.WriteString(" " + c.name)
		replicas := slices.SortedFunc(slices.Values(p.Replicas), func(a, b *sim.Replica) int { return strings.Compare(a.Name(), b.Name()) })
		begun = append(begun, c.begin(p.Cluster, replicas[s.victims[i]%len(replicas)]))
	}
	var wg sync.WaitGroup
	for _, end := range begun {
		wg.Go(end)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		wg.Wait()
		p.Settle()
	}()
	for {
		select {
		case <-done:
			return
		default:
			p.request(names.String())
		}
	}
}

// awaitExactCopies waits until each partition has one copy, with all changes. Only then does a crash
// cost nothing.
//
// After a join or a leave, the former standby keeps its copy for one round of copies longer than the
// new one needs. If the owner crashes in that time, both decide, and neither sees the other's
// charges. The bound of a crash allows for that, and test/sim checks it.
func (p *pair) awaitExactCopies() {
	time.Sleep(sim.CopyDelay)
	for rounds := 0; !p.hasOneCopyOfEach(); rounds++ {
		if rounds == maxCopyRounds {
			p.Fatalf("some partition has no copy or several after %d rounds", rounds)
		}
		time.Sleep(sim.CopyDelay)
	}
}

// maxCopyRounds allows for the new standby's whole copy, and the former one's drop.
const maxCopyRounds = 3

func (p *pair) hasOneCopyOfEach() bool {
	var copies [ring.Partitions]int
	for _, r := range p.Replicas {
		for i, partition := range r.Status().Partitions() {
			if partition.State == "copy" {
				copies[i]++
			}
		}
	}
	return !slices.ContainsFunc(copies[:], func(n int) bool { return n != 1 })
}

func (p *pair) requests(d time.Duration) {
	for until := time.Now().Add(d); time.Now().Before(until); {
		p.request("no change")
	}
}

// request sends one random request, and waits for some milliseconds.
func (p *pair) request(during string) {
	p.during = during
	ready := p.Ready()
	requester, rule := ready[p.Random.IntN(len(ready))], p.rules[p.Random.IntN(len(p.rules))]
	key, tokens := fmt.Sprint("key ", p.Random.IntN(3)), p.Random.Int64N(5)
	switch n := p.Random.IntN(100); {
	case n < 5:
		p.reset(requester, rule, key)
	case n < 20 && len(p.receipts) > 0:
		p.refund(ready)
	default:
		if n > 95 {
			tokens = p.Random.Int64N(200)
		}
		p.take(requester, rule, key, tokens)
	}
	time.Sleep(time.Duration(p.Random.ExpFloat64() * float64(4*time.Millisecond)))
}

// take compares the decisions of the cluster and the single replica.
func (p *pair) take(requester *sim.Replica, rule *bucket.Rule, key string, tokens int64) {
	began := time.Now()
	many := requester.MustTake(rule, key, tokens)
	p.record("take %d at %s, %v: %+v", rule, key, tokens, requester.Name(), time.Since(began), many)
	one, err := p.one.Peek(p.Context(), rule, key, tokens)
	setup.Must(p, err)
	p.count++
	if !one.Allowed {
		p.denied++
	}
	last := p.refilled[rule.Name()+key]
	refilled := last.by != requester && time.Since(last.at) <= sim.DenialTTL
	if refilled && !many.Allowed && one.Allowed {
		return
	}
	one = p.one.MustTake(rule, key, tokens)
	turn := time.Now().Add(many.Delay)
	if many.Receipt.Tokens() > 0 {
		p.lastTurn[rule.Name()+key] = turn
	}
	// The refund of a standby's charge waits for the next owner, so it shows only later.
	if many.Receipt.Tokens() > 0 && time.Since(began) == 0 && !many.Degraded {
		p.receipts = append(p.receipts, receipts{requester, rule, key, turn, many.Receipt, one.Receipt})
	}
	many.Receipt, one.Receipt = bucket.Receipt{}, bucket.Receipt{}
	many.Path = one.Path
	if p.crashed {
		many.Degraded = false
	} else if took := time.Since(began); took > sim.HedgeDelay {
		p.Errorf("%s by %v took %v during%s", key, rule, took, p.during)
	}
	if !many.Allowed && !one.Allowed && (refilled || many.RetryAfter <= one.RetryAfter) {
		many = one // a cached denial, and others may have taken more since
	}
	if many != one {
		log := p.log[rule.Name()+key]
		p.Fatalf("%s by %v:\n%s\ngot  %+v\nwant %+v", key, rule, strings.Join(log[max(0, len(log)-10):], "\n"), many, one)
	}
}

// record keeps what happened to a key, for the message of a failure.
func (p *pair) record(format string, rule *bucket.Rule, key string, args ...any) {
	text := fmt.Sprintf("%s, %s: "+format, append([]any{time.Now().Format("05.000000"), p.during}, args...)...)
	p.log[rule.Name()+key] = append(p.log[rule.Name()+key], text)
}

func (p *pair) reset(requester *sim.Replica, rule *bucket.Rule, key string) {
	p.record("reset at %s", rule, key, requester.Name())
	err := bucket.ErrNoOwner
	for errors.Is(err, bucket.ErrNoOwner) { // the owner has crashed
		err = requester.Reset(p.Context(), rule, key)
	}
	setup.Must(p, err)
	p.one.MustReset(rule, key)
	p.refilled[rule.Name()+key] = refill{requester, time.Now()}
}

// refund refunds a random charge, unless its replica has ended.
func (p *pair) refund(ready []*sim.Replica) {
	i := p.Random.IntN(len(p.receipts))
	r := p.receipts[i]
	p.receipts = slices.Delete(p.receipts, i, i+1)
	if !slices.Contains(ready, r.requester) {
		return
	}
	// An owner only remembers a cancelled turn in the middle of a queue, in case all later ones are
	// cancelled too. It doesn't hand that note over; see internal/store/turns.go.
	if r.turn.After(time.Now()) && !r.turn.Equal(p.lastTurn[r.rule.Name()+r.key]) {
		return
	}
	p.record("refund at %s: %+v", r.rule, r.key, r.requester.Name(), r.many)
	r.requester.MustRefund(r.many)
	p.one.MustRefund(r.one)
	p.refilled[r.rule.Name()+r.key] = refill{r.requester, time.Now()}
}
