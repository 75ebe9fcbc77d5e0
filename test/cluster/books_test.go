package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/test/sim"
)

// bookFaults hit the first replica, which owns all keys, or the second, which is a requester and the standby of some.
var bookFaults = map[string]func(*billing){
	"owner frozen for 1 s":  func(b *billing) { b.freeze(b.Replicas[0], time.Second) },
	"owner frozen for 5 s":  func(b *billing) { b.freeze(b.Replicas[0], 5*time.Second) },
	"owner frozen for 16 s": func(b *billing) { b.freeze(b.Replicas[0], 16*time.Second) },
	"owner frozen for 45 s": func(b *billing) { b.freeze(b.Replicas[0], 45*time.Second) },
	"another frozen":        func(b *billing) { b.freeze(b.Replicas[1], 5*time.Second) },
	"kill":                  func(b *billing) { b.end(b.Kill) },
	"power loss":            func(b *billing) { b.end(b.Crash) },
	"cut link":              func(b *billing) { b.Net.Cut(b.Replicas[0].Host, b.Replicas[1].Host); time.Sleep(5 * time.Second) },
	"slow link":             func(b *billing) { b.Replicas[0].Host.SetDelay(sim.HedgeDelay); time.Sleep(5 * time.Second) },
	"leave":                 func(b *billing) { owner := b.Replicas[0]; b.drain(owner); b.Leave(owner) },
	"join":                  func(b *billing) { b.Join() },
}

const (
	bookLimit, bookEstimate = 1_000_000, 1000
	bookHighestCost         = 1500
	bookInterval            = 100 * time.Millisecond // between two requests for a key
	bookWork                = 30 * time.Millisecond  // before each settlement
	shortPeriod             = 10 * time.Minute
	periodEndsAfter         = time.Second / 2 // from the beginning of the fault
)

var bookAlgorithms = []string{"", "leaky", "fixed", "sliding", "log", "calendar"}

// bookPayments make one request each.
var bookPayments = map[string]func(*purchase){
	"Take":       func(p *purchase) { p.settle(p.take(p.at.Take)) },
	"lower":      func(p *purchase) { p.settle(p.take(p.at.Take), 100) },
	"higher":     func(p *purchase) { p.settle(p.take(p.at.Take), bookHighestCost) },
	"several":    func(p *purchase) { p.settle(p.take(p.at.Take), 300, 700, 200) },
	"Refund":     func(p *purchase) { p.settle(p.take(p.at.Take), 0) },
	"Wait":       func(p *purchase) { p.settle(p.take(p.at.Wait), 100) },
	"TakeAll":    func(p *purchase) { p.settle(p.take(p.takeAll), 100) },
	"Adjust":     (*purchase).adjust,
	"OnlyStatus": func(p *purchase) { p.serve(0, httpmw.OnlyStatus(http.StatusUnauthorized)) },
	"CostAfter": func(p *purchase) {
		p.serve(100, httpmw.CostAfter(func(int, http.Header) int64 { return 100 }))
	},
}

const (
	neverUsed  = "never used"
	emptied    = "emptied by a refund"
	halfUsed   = "half used"
	nearLimit  = "near its limit"
	periodEnds = "its period ends"
)

// After one fault, a key has used as much as in one process that has got the same served calls. Only the requests
// that were in flight when the fault began or ended may differ.
func TestBooksAfterOneFault(t *testing.T) {
	for name, fault := range bookFaults {
		for seed := range size.Of[uint64](1, 1, 3) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				if name != "owner frozen for 5 s" {
					size.Long(t)
				}
				sim.Run(t, func(s *sim.Cluster) { checkBooks(s, fault, rand.New(rand.NewPCG(seed, 0)), size.Of(0.12, 0.12, 1)) })
			})
		}
	}
}

func checkBooks(s *sim.Cluster, fault func(*billing), random *rand.Rand, sample float64) {
	midnight := time.Now().Add(24 * time.Hour)
	time.Sleep(time.Until(midnight) - shortPeriod - time.Minute)
	s.Start(3)
	s.Settle()
	b := &books{billing: &billing{Cluster: s}, reference: startStandalone(s)}
	cells := b.drawCells(random, sample)
	time.Sleep(time.Until(midnight) - shortPeriod)
	for _, c := range cells {
		b.prepare(c)
	}

	began := midnight.Add(-periodEndsAfter)
	time.Sleep(time.Until(began) - time.Second)
	ctx, stop := context.WithCancel(s.Context())
	var load sync.WaitGroup
	for _, c := range cells {
		load.Go(func() { b.keepBuying(ctx, c, began, &load) })
	}
	time.Sleep(time.Until(began))
	fault(b.billing)
	s.Calm()
	ended := time.Now()
	for _, c := range cells { // these can reach the owner before the reports do
		b.buy(c, &load)
	}
	time.Sleep(4 * time.Second)
	stop()
	load.Wait()
	s.SettleWithin(time.Minute, s.Replicas...)
	time.Sleep(5 * time.Second)
	for _, c := range cells {
		b.check(c, began, ended)
	}
}

// books is a service that also makes each served call in one process.
type books struct {
	*billing
	reference *cluster.Node
}

// A cell is a key with one way to pay.
type cell struct {
	rule, exact         *bucket.Rule // in the cluster; in the reference
	key, payment, state string

	mu       sync.Mutex
	requests [][2]time.Time // from and to
}

func (b *books) drawCells(random *rand.Rand, sample float64) (cells []*cell) {
	pick := func(texts ...string) string { return texts[random.IntN(len(texts))] }
	for _, algorithm := range bookAlgorithms {
		for _, payment := range slices.Sorted(maps.Keys(bookPayments)) {
			for _, state := range []string{neverUsed, emptied, halfUsed, nearLimit, periodEnds} {
				limits := limitOfCell(algorithm, state) + pick("", "; 100000000/hour")
				options := pick("", "", "; policy allow", "; policy deny", "; slack 30000")
				rule, err := bucket.ParseRule(fmt.Sprint("cell ", len(cells)), limits+options)
				needsDebt := payment == "higher" || payment == "several" || payment == "Adjust"
				if err != nil || algorithm == "log" && needsDebt || random.Float64() > sample {
					continue // the table has no such rule or payment
				}
				cells = append(cells, &cell{
					rule: rule, exact: bucket.MustRule(rule.Name(), limits), key: b.Replicas[0].KeyOf(rule, 0),
					payment: payment, state: state,
				})
			}
		}
	}
	return cells
}

// limitOfCell returns a limit whose period ends at the next midnight if the state says so, and else much later.
func limitOfCell(algorithm, state string) string {
	period := "month"
	switch {
	case algorithm == "calendar" && state == periodEnds:
		period = "day"
	case algorithm == "calendar":
		algorithm += " from 15"
	case state == periodEnds:
		period = shortPeriod.String()
	}
	return fmt.Sprint(bookLimit, "/", period, " ", algorithm)
}

func (b *books) prepare(c *cell) {
	tokens := map[string]int64{emptied: 5000, halfUsed: bookLimit / 2, nearLimit: bookLimit - 20*bookEstimate, periodEnds: 5000}[c.state]
	for node, rule := range map[*cluster.Node]*bucket.Rule{b.Replicas[0].Node: c.rule, b.reference: c.exact} {
		d, err := node.Take(b.Context(), rule, c.key, tokens)
		if err == nil && c.state == emptied {
			err = node.Refund(b.Context(), d.Receipt)
		}
		if err != nil || !d.Allowed {
			b.Fatalf("preparing %v: %+v, %v", c, d, err)
		}
	}
}

// keepBuying makes requests until ctx ends. A key without usage gets its first one in the fault.
func (b *books) keepBuying(ctx context.Context, c *cell, fault time.Time, requests *sync.WaitGroup) {
	if c.state == neverUsed || c.state == emptied {
		time.Sleep(time.Until(fault))
	}
	for time.Sleep(rand.N(bookInterval)); ctx.Err() == nil; time.Sleep(bookInterval) {
		b.buy(c, requests)
	}
}

// buy starts a request at a random replica.
func (b *books) buy(c *cell, requests *sync.WaitGroup) {
	running := b.running()
	p := &purchase{books: b, cell: c, at: running[rand.N(len(running))]}
	requests.Go(func() {
		process, from := b.processOf(p.at), time.Now()
		process.calls.Add(1)
		defer process.calls.Add(-1)
		bookPayments[c.payment](p)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.requests = append(c.requests, [2]time.Time{from, time.Now()})
	})
}

func (b *books) check(c *cell, began, ended time.Time) {
	got, err := b.Any().Usage(b.Context(), c.rule, c.key)
	want, errReference := b.reference.Usage(b.Context(), c.exact, c.key)
	setup.Must(b, errors.Join(err, errReference))
	over, under := c.tolerance(began, ended)
	if excess := got.Limits[0].Used - want.Limits[0].Used; excess > over || -excess > under {
		b.Errorf("%v: %d used, want %d, or up to %d more or %d less", c, got.Limits[0].Used, want.Limits[0].Used, over, under)
	}
}

// tolerance returns by how many tokens a fault may overcharge and undercharge the key.
func (c *cell) tolerance(began, ended time.Time) (over, under int64) {
	onset := began
	if c.state == periodEnds { // a report has one time for each key, so the next window can begin with the fault
		onset = began.Add(periodEndsAfter)
	}
	for _, r := range c.requests {
		// A crash also loses the changes that aren't copied yet.
		overlaps := func(from, to time.Time) bool {
			return r[0].Before(to.Add(sim.CopyDelay)) && r[1].After(from.Add(-sim.CopyDelay))
		}
		if overlaps(began, onset) || overlaps(ended, ended) {
			over += bookHighestCost
		}
	}
	l, lasted := c.rule.Limits()[0], ended.Sub(began)
	switch {
	case l.Algorithm == bucket.LeakyBucket && c.payment == "Refund":
		return over, bookLimit // the reference leaves a turn unused if the next request was a little sooner
	case l.Algorithm == bucket.TokenBucket, l.Algorithm == bucket.LeakyBucket:
		return over, over + int64(bookLimit*lasted.Seconds()/l.Per.Seconds()) // late charges refill by themselves
	case c.state == periodEnds && !l.Calendar && lasted > l.Per/100:
		return over, bookLimit // see docs/internals/bounds.md
	}
	return over, over
}

func (c *cell) String() string { return fmt.Sprintf("%s, %s, %s", c.rule.Text(), c.payment, c.state) }

// A purchase is one request.
type purchase struct {
	*books
	*cell
	at     *sim.Replica
	booked bucket.Receipt // in the reference
}

type takeFunc = func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error)

// take charges the estimate, and books it if the request is served.
func (p *purchase) take(take takeFunc) bucket.Decision {
	ctx, cancel := context.WithTimeout(p.Context(), time.Second)
	defer cancel()
	d, err := take(ctx, p.rule, p.key, bookEstimate)
	if err != nil || !d.Allowed {
		return bucket.Decision{}
	}
	p.book()
	return d
}

func (p *purchase) takeAll(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	all, err := p.at.TakeAll(ctx, []bucket.Charge{{Rule: rule, Key: key, Tokens: tokens}, {Rule: rule, Key: fmt.Sprint(rand.Int()), Tokens: 1}})
	if err != nil || !all.Allowed() {
		return bucket.Decision{}, err
	}
	return all[0], nil
}

// book charges the estimate in the reference, even beyond the limit.
func (p *purchase) book() {
	d, _ := p.reference.Take(p.Context(), p.exact, p.key, bookEstimate)
	if !d.Allowed {
		d, _ = p.reference.Adjust(p.Context(), p.exact, p.key, bookEstimate) // a log has no debt
	}
	p.booked = d.Receipt
}

func (p *purchase) bookCost(cost int64) {
	d, _ := p.reference.Settle(p.Context(), p.booked, cost)
	p.booked = d.Receipt
}

// settle changes the cost of a served request, unless its process has died.
func (p *purchase) settle(d bucket.Decision, costs ...int64) {
	for _, cost := range costs {
		if !d.Allowed || !p.work(p.at, bookWork) {
			return
		}
		var err error
		if d, err = p.at.Settle(p.Context(), d.Receipt, cost); err == nil {
			p.bookCost(cost)
		}
	}
}

func (p *purchase) adjust() {
	if !p.take(p.at.Take).Allowed || !p.work(p.at, bookWork) {
		return
	}
	if _, err := p.at.Adjust(p.Context(), p.rule, p.key, 500); err == nil {
		_, _ = p.reference.Adjust(p.Context(), p.exact, p.key, 500)
	}
}

// serve passes a request through the middleware, whose option settles the given cost.
func (p *purchase) serve(cost int64, option httpmw.Option) {
	ctx, cancel := context.WithTimeout(p.Context(), time.Second)
	defer cancel()
	handler := httpmw.New(p.at.Node, httpmw.Const(p.key)).With(p.rule, httpmw.Cost(bookEstimate), option).Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusOK)
		p.book()
		if p.work(p.at, bookWork) {
			p.bookCost(cost)
		}
	}))
	handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
}
