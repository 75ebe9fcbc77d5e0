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

// groups are the keys of each scenario. All replicas together ask about each random key 40 times a
// second. From "spent" and "spending" nearly nothing comes back, so every lost charge shows. The
// single callers stay below their limits, and must never be denied.
var groups = []group{
	{name: "steady", limit: "20/second", keys: 24},
	{name: "spent", limit: "50/hour", keys: 6},
	{name: "spending", limit: "400/hour", keys: 6},
	{name: "single", limit: "100/second", keys: 2, atOnce: 60, pause: 800 * time.Millisecond},
	{name: "single with a burst", limit: "100/second burst 200", keys: 2, atOnce: 100, pause: 1200 * time.Millisecond},
	{name: "single and fast", limit: "1000/second", keys: 1, atOnce: 700, pause: time.Second},
}

// target is a key with its rule.
type target struct {
	group
	rule   *bucket.Rule
	number int // unique in all scenarios; the key in the journal
}

// targets returns the keys of a scenario.
func targets(scenario int) []target {
	var all []target
	for _, g := range groups {
		rule := bucket.MustRule(g.name, g.limit)
		for range g.keys {
			all = append(all, target{group: g, rule: rule, number: len(all)})
		}
	}
	for i := range all {
		all[i].number += scenario * len(all)
	}
	return all
}

func (t target) key() string { return fmt.Sprint("key ", t.number) }

// bucket returns the limit for the checker.
func (t target) bucket() limit {
	l := t.rule.Limits()[0]
	return limit{count: l.Count, per: l.Per, burst: l.Capacity()}
}

// load sends requests at a fixed rate, and keeps a journal.
type load struct {
	node     *cluster.Node
	journal  *journal
	began    int64
	interval int64        // between requests for random keys, in nanoseconds
	next     atomic.Int64 // number of the next request
	stopped  chan struct{}
	closing  atomic.Bool // the node is closing, or closed
	wg       sync.WaitGroup
}

const (
	requestRate = 300 // for random keys, of one replica, in a second
	clients     = 32  // more than enough for the rate
)

// startLoad starts the load of one replica. The replica has the number part among the replicas of the
// scenario.
func startLoad(node *cluster.Node, j *journal, scenario, part int) *load {
	l := &load{node: node, journal: j, began: clock(), interval: int64(time.Second) / requestRate, stopped: make(chan struct{})}
	var random []target
	for _, t := range targets(scenario) {
		switch {
		case t.atOnce == 0:
			random = append(random, t)
		case t.number%replicas == part:
			l.wg.Go(func() { l.askAlone(t) })
		}
	}
	for range clients {
		l.wg.Go(func() { l.askRandom(random) })
	}
	return l
}

// behind is the longest delay of a request. After a standstill the process doesn't catch up.
const behind = int64(100 * time.Millisecond)

// askRandom sends requests for random keys until the load stops.
func (l *load) askRandom(random []target) {
	for {
		wait := l.began + (l.next.Add(1)-1)*l.interval - clock()
		if wait < -behind {
			continue
		}
		if !l.sleep(time.Duration(wait)) {
			return
		}
		l.ask(random[rand.IntN(len(random))])
	}
}

// askAlone sends the requests of a single caller until the load stops.
func (l *load) askAlone(t target) {
	for l.sleep(t.pause) {
		for range t.atOnce {
			l.ask(t)
		}
	}
}

// sleep reports whether the load continues after the time.
func (l *load) sleep(d time.Duration) bool {
	select {
	case <-l.stopped:
		return false
	case <-time.After(d):
		return true
	}
}

// ask sends one request. A closed node decides by a local share that no replica hears of, so such a
// decision tells nothing about the limit.
func (l *load) ask(t target) {
	r := l.journal.begin(t.number)
	d, err := l.node.Take(context.Background(), t.rule, t.key(), 1)
	result := denied
	switch {
	case err != nil:
		result = failed
	case d.Degraded && l.closing.Load():
		result = open
	case d.Allowed:
		result = allowed
	}
	r.end(result, d.Degraded)
}

// stop ends the load, and waits for the last answers.
func (l *load) stop() {
	close(l.stopped)
	l.wg.Wait()
}
