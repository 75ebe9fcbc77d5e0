package hosts

import (
	"context"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// hotTarget returns a key whose leases have the longest term, 50 ms. No scenario has the key.
func hotTarget(round int) target {
	return target{rule: bucket.MustRule("hot", "2000/second burst 10000"), number: 1<<30 + round}
}

// useHotKey keeps a key hot and below its limit until the given time. Then comes the worst case for both
// bounds: the owner takes all that is left, while the other replicas use up their leases.
func (l *load) useHotKey(t target, until int64) error {
	if l.node.Owner(t.rule, t.key()) == l.node.Name() {
		time.Sleep(time.Duration(until - clock()))
		return l.takeRest(t)
	}
	for clock() < until {
		// Requests for 0 tokens make the key hot under a low limit. So a slow machine can exhaust the limit.
		for range 40 {
			l.wg.Go(func() { _, _ = l.node.Take(context.Background(), t.rule, t.key(), 0) })
		}
		l.wg.Go(func() { l.ask(t) })
		time.Sleep(min(10*time.Millisecond, time.Duration(until-clock())))
	}
	for range 400 {
		l.wg.Go(func() { l.ask(t) })
	}
	l.wg.Wait()
	return nil
}

// takeRest takes all tokens of a key at once, and then asks for some more. The journal gets a request for
// each token.
func (l *load) takeRest(t target) error {
	from := clock()
	d, err := l.node.TakeAtMost(context.Background(), t.rule, t.key(), t.bucket().burst)
	to := clock()
	if err != nil {
		return fmt.Errorf("taking the rest: %w", err)
	}
	for range 10 {
		l.ask(t)
	}
	for range d.Receipt.Tokens() {
		r := l.journal.begin(t.number)
		r.end(allowed, d.Degraded)
		r.from, r.to = from, to
	}
	return nil
}

// leased returns the number of decisions by leases.
func leased(decisions []cluster.Decisions) (requests int64) {
	for _, d := range decisions {
		if d.Path == cluster.PathLeased {
			requests += d.Count
		}
	}
	return requests
}
