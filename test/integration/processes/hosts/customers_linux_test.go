//go:build root

package hosts

import (
	"context"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// At any time so many customers retry. One stops and a new one begins in each turnover.
const activeCustomers, turnover = 60, 500 * time.Millisecond

// customers is the count of what they have got.
type customers struct {
	began time.Time

	mu      sync.Mutex
	served  map[int]int64 // by customer
	refused int64
}

// retryAt sends requests to a process, like a load balancer, until stop is called or the process is
// killed.
func (c *customers) retryAt(p *child.Process) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var balancer sync.WaitGroup
	balancer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			keys := replica.Keys{Limit: quotaLimit, First: int(time.Since(c.began) / turnover), Count: activeCustomers}
			served, err := child.Call[replica.Keys, []bool](p, "Serve", keys)
			if err != nil {
				return
			}
			c.count(keys.First, served)
		}
	})
	return func() { cancel(); balancer.Wait() }
}

func (c *customers) count(first int, served []bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, isServed := range served {
		if isServed {
			c.served[first+i]++
		} else {
			c.refused++
		}
	}
}

// refuseCustomers runs three replicas with 0.3 cores each through a rolling restart and a kill -9.
// Customers who are over their hourly limit retry all the time. Less than 0.1 % of the refused
// requests may stay charged to their quotas.
func (l *testbed) refuseCustomers() {
	l.killAll()
	defer l.killAll()
	defer func(dir string) { l.snapshots = dir }(l.snapshots)
	l.snapshots = ""
	hosts := l.hosts[:3]
	l.startAll(hosts)
	l.settle()
	c := &customers{began: time.Now(), served: map[int]int64{}}
	stop := map[*host]func(){}
	serve := func(h *host) {
		h.moveTo(l.newGroup(h.name, 300))
		stop[h] = c.retryAt(h.process.Process)
	}
	replace := func(h *host) {
		l.settle()
		h.start()
		l.settle()
		serve(h)
		time.Sleep(calm)
	}
	for _, h := range hosts {
		serve(h)
	}
	time.Sleep(calm)
	for _, h := range hosts {
		stop[h]()
		h.close()
		replace(h)
	}
	hosts[1].kill()
	stop[hosts[1]]()
	replace(hosts[1])
	for _, h := range hosts {
		stop[h]()
	}

	l.check(replica.Await(replica.AtRest, l.processes()...))
	left, err := replica.ReadLedger(l.processes()[0], replica.Keys{Limit: quotaLimit, Count: activeCustomers + int(time.Since(c.began)/turnover)})
	l.check(err)
	var excess int64
	for customer, tokens := range left {
		excess += max(0, 1000-tokens-c.served[customer])
	}
	l.Logf("%d of %d refused requests stay charged", excess, c.refused)
	if excess*1000 >= c.refused {
		l.Fail()
	}
}
