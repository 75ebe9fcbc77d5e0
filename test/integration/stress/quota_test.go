package stress_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"github.com/shoal-dev/shoal/bucket"
)

// quota is a key under a limit that denies nothing, and returns no token while the test runs. So
// its usage is the sum of all costs, however slow the machine is.
type quota struct {
	rule *bucket.Rule
	name string
	// least and most differ by the requests that a closed replica or a silent owner has left in doubt.
	least, most atomic.Int64
}

// reserveAndSettle charges a quota, and then lowers or raises the charge.
func (l *load) reserveAndSettle(r *replica) {
	ctx, q := l.t.Context(), pick(l.keys.quotas)
	reserved, cost := 1+rand.N[int64](3), rand.N[int64](5)
	d, err := r.Take(ctx, q.rule, q.name, reserved)
	l.check(err)
	if err != nil || d.Degraded {
		q.most.Add(2 * reserved) // both the owner and the standby may have charged it
		return
	}
	pause()
	d, err = r.Settle(ctx, d.Receipt, cost)
	l.check(err)
	if err != nil || d.Degraded {
		q.least.Add(min(reserved, cost))
		q.most.Add(max(reserved, cost))
		return
	}
	q.least.Add(cost)
	q.most.Add(cost)
}

// checkQuotas compares the usage of each quota with the costs of its requests.
func (l *load) checkQuotas() {
	r := pick(*l.replicas.Load())
	var counted, inDoubt int64
	for _, q := range l.keys.quotas {
		usage, err := r.Usage(l.t.Context(), q.rule, q.name)
		if err != nil {
			l.t.Errorf("Usage(%v, %s) = %v", q.rule, q.name, err)
			continue
		}
		used, least, most := usage.Limits[0].Used, q.least.Load(), q.most.Load()
		if used < least || used > most {
			l.t.Errorf("%v: %s has used %d tokens, want %d to %d", q.rule, q.name, used, least, most)
		}
		counted, inDoubt = counted+least, inDoubt+most-least
	}
	l.t.Logf("quotas have counted %d tokens, and %d more are in doubt", counted, inDoubt)
}

// newQuotas returns enough quotas that each join or leave is likely to move some.
func newQuotas() (quotas []*quota) {
	for _, algorithm := range []string{"fixed", "sliding"} {
		rule := bucket.MustRule("quota-"+algorithm, "1000000000/24h "+algorithm+"; policy deny")
		for i := range 10 {
			quotas = append(quotas, &quota{rule: rule, name: fmt.Sprint("key-", i)})
		}
	}
	return quotas
}
