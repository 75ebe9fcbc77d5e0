package hosts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/test/processes/judge"
)

const (
	replicas    = 5
	requestRate = 300 // for random keys, of one replica, in a second
	// maxDelay is the longest delay of a request. After a standstill the load doesn't catch up.
	maxDelay = 100 * time.Millisecond
)

// group is a group of keys with the same limit. By default all replicas ask about random keys.
type group struct {
	name, limit string
	keys        int
	// If atOnce is set, each key has a single caller, at one replica. The caller sends atOnce
	// requests one after the other, and then pauses.
	atOnce int
	pause  time.Duration
}

// groups are the keys of each scenario. All replicas together ask about each random key 50 times a
// second, five times the limit of "steady". From "spent" and "spending" nearly nothing comes back,
// so every lost charge shows. The single callers stay below their limits, and must never be denied.
var groups = []group{
	{name: "steady", limit: "10/second", keys: 18},
	{name: "spent", limit: "50/hour", keys: 6},
	{name: "spending", limit: "200/hour", keys: 6},
	{name: "single", limit: "100/second", keys: 2, atOnce: 60, pause: 800 * time.Millisecond},
	{name: "single with a burst", limit: "100/second burst 200", keys: 2, atOnce: 100, pause: 1200 * time.Millisecond},
	{name: "single and fast", limit: "1000/second", keys: 1, atOnce: 700, pause: time.Second},
}

// target is a key with its rule.
type target struct {
	group
	rule   *bucket.Rule
	number int
}

func targets() (all []target) {
	for _, g := range groups {
		rule := bucket.MustRule(g.name, g.limit)
		for range g.keys {
			all = append(all, target{group: g, rule: rule, number: len(all)})
		}
	}
	return all
}

// Loading says which load a replica sends.
type Loading struct {
	Scenario int // each has keys of its own
	Part     int // the number of the replica
}

// load sends requests at a fixed rate, and keeps a journal.
type load struct {
	Loading
	node    *cluster.Node
	journal *journal
	closing atomic.Bool // the node is closing, or closed
	cancel  context.CancelFunc
	wg      sync.WaitGroup
}

func startLoad(node *cluster.Node, j *journal, loading Loading) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{Loading: loading, node: node, journal: j, cancel: cancel}
	var random []target
	for _, t := range targets() {
		switch {
		case t.atOnce == 0:
			random = append(random, t)
		case t.number%replicas == l.Part:
			l.wg.Go(func() { l.askAlone(ctx, t) })
		}
	}
	l.wg.Go(func() {
		loadtest.Run(ctx, loadtest.Plan{Rate: requestRate, Duration: loadtest.MaxDuration}, func(_ int64, due time.Time) {
			if time.Since(due) < maxDelay {
				l.ask(random[rand.IntN(len(random))])
			}
		})
	})
	return l
}

// askAlone sends the requests of a single caller until ctx is done.
func (l *load) askAlone(ctx context.Context, t target) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(t.pause):
		}
		for i := 0; i < t.atOnce && ctx.Err() == nil; i++ {
			l.ask(t)
		}
	}
}

// ask sends one request. A closed node decides by a local share that no replica learns of, so such
// a decision tells nothing about the limit.
func (l *load) ask(t target) {
	r := l.journal.begin(t.number)
	d, err := l.node.Take(context.Background(), t.rule, fmt.Sprint("key ", l.Scenario, "/", t.number), 1)
	result := judge.Denied
	switch {
	case err != nil:
		result = judge.Failed
	case d.Degraded && l.closing.Load():
		result = judge.Unknown
	case d.Allowed:
		result = judge.Allowed
	}
	r.end(result, d.Degraded)
}

// stop ends the load, and waits for the last answers.
func (l *load) stop() {
	l.cancel()
	l.wg.Wait()
}
