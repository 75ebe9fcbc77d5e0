package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

// A chargingCall makes one request, and reports whether that has used a token.
type chargingCall func(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) bool

func byTake(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) bool {
	d, err := r.Take(ctx, rule, key, 1)
	return err == nil && d.Allowed
}

func byTakeAll(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) bool {
	d, err := r.TakeAll(ctx, []bucket.Charge{{Rule: rule, Key: key, Tokens: 1}, {Rule: rule, Key: key + " again", Tokens: 1}})
	return err == nil && d.Allowed()
}

func byWait(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) bool {
	_, err := r.Wait(ctx, rule, key, 1)
	return err == nil
}

func bySettle(ctx context.Context, r *sim.Replica, rule *bucket.Rule, key string) bool {
	d, err := r.Take(ctx, rule, key, 0)
	if err == nil {
		_, err = r.Settle(ctx, d.Receipt, 1)
	}
	return err == nil
}

// waysToCharge are the ways in which a charge travels to its owner.
var waysToCharge = []struct {
	name, options string
	call          chargingCall
}{
	{"Take", "", byTake},
	{"TakeAll", "", byTakeAll},
	{"Settle", "", bySettle},
	{"slack", "; slack 100", byTake},
	{"Wait", "", byWait},
	{"Wait that asks again", "; policy deny", byWait},
}

// slowSplit is a fleet whose askers reach both sides of a split.
type slowSplit struct {
	*sim.Cluster
	slow, others, askers []*sim.Replica
}

func startSlowSplit(s *sim.Cluster, holders, slow, zones int) slowSplit {
	for i := range holders {
		s.Start(1, func(c *cluster.Config) { c.Zone = fmt.Sprint("zone-", i%zones) })
	}
	s.Settle()
	askers := s.Start(2, func(c *cluster.Config) { c.AskOnly = true })
	s.Settle()
	f := slowSplit{s, s.Replicas[:slow], s.Replicas[slow:holders], askers}
	s.Net.Partition(sim.Hosts(f.slow), sim.Hosts(f.others))
	time.Sleep(8 * time.Second) // until each side has its owners, and the askers know both
	return f
}

func (f slowSplit) delay(by, length time.Duration) {
	for _, r := range f.slow {
		r.Host.SetDelay(by)
	}
	time.Sleep(length)
}

// One side of a split is slow, so its owners charge requests whose callers turn to the other side.
// Only a request that was in flight when the delay began may count twice.
func TestSlowSideInventsNoCharge(t *testing.T) {
	sim.Long(t)
	briefly := func(f slowSplit) { f.delay(300*time.Millisecond, 4*time.Second) }
	for name, story := range map[string]struct {
		holders, slow, zones int
		happen               func(slowSplit)
	}{
		"the standby is an owner": {holders: 2, slow: 1, zones: 1, happen: briefly},
		"the standby relays":      {holders: 4, slow: 1, zones: 2, happen: briefly},
		"the askers report to the other side": {holders: 3, slow: 2, zones: 1, happen: func(f slowSplit) {
			f.delay(400*time.Millisecond, 1500*time.Millisecond) // ends before the askers have reported
			f.Net.Partition(sim.Hosts(f.slow), sim.Hosts(f.askers))
			time.Sleep(8 * time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(s *sim.Cluster) {
				f := startSlowSplit(s, story.holders, story.slow, story.zones)
				began := time.Now()
				meters := f.meterDuring(func() { story.happen(f) })
				reunite(s)
				for _, m := range meters {
					used, served := usageOf(s, m.rule, m.key).Limits[0].Used, int64(len(m.served))
					if inFlight := m.inFlightAt(began); used > served+inFlight {
						s.Errorf("%s, %s: %d tokens are charged for %d requests, of which %d were in flight", m.rule.Name(), m.key, used, served, inFlight)
					}
				}
			})
		})
	}
}

// A slow holder charges the requests that reach it, and so does its standby. The standby's reports
// come so late that a holder that had got all requests would have forgotten them. Each request has
// a key of its own, so that lost charges can't hide invented ones.
func TestSlowHoldersInventFewCharges(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		const delay, interval, batch, rounds = 1500 * time.Millisecond, 10 * time.Millisecond, 10, 2000
		slow, askers := s.Replicas[:2], s.Start(2, func(c *cluster.Config) { c.AskOnly = true })
		s.Settle()
		rule, keys := bucket.MustRule("quota", "1000/month calendar from 15; policy deny"), keysOf(batch*rounds)
		inBatches := func(call func(asker *sim.Replica, key string)) {
			var calls sync.WaitGroup
			for some := range slices.Chunk(keys, batch) {
				for i, key := range some {
					calls.Go(func() { call(askers[i%len(askers)], key) })
				}
				time.Sleep(interval)
			}
			calls.Wait()
		}
		time.AfterFunc(time.Second, func() {
			for _, r := range slow {
				r.Host.SetDelay(delay)
			}
		})
		time.AfterFunc(rounds*interval, s.Calm)
		inBatches(func(asker *sim.Replica, key string) { byWait(s.Context(), asker, rule, key) })
		reunite(s)
		var twice atomic.Int64
		inBatches(func(asker *sim.Replica, key string) {
			u, err := asker.Usage(s.Context(), rule, key)
			if err != nil {
				s.Error(err)
			} else if u.Limits[0].Used > 1 {
				twice.Add(1)
			}
		})
		s.Logf("%d of %d requests count twice", twice.Load(), len(keys))
		// Two slow holders are overlapping faults, so this is a budget. Runs measure up to 1.4 %, and
		// from 6 % if the holders get all requests.
		if budget := int64(len(keys)) * 4 / 100; twice.Load() > budget {
			s.Errorf("want at most %d", budget)
		}
	})
}

// meter records the served requests of a key.
type meter struct {
	loadRequest
	call chargingCall

	mu     sync.Mutex
	served []time.Time // when each began
}

// meterDuring charges some keys in each of waysToCharge while a story happens.
func (f slowSplit) meterDuring(story func()) (meters []*meter) {
	const interval = 100 * time.Millisecond
	var calls sync.WaitGroup
	var hasEnded atomic.Bool
	defer calls.Wait()
	defer hasEnded.Store(true)
	for _, way := range waysToCharge {
		rule := bucket.MustRule(way.name, "1000000/month calendar from 15"+way.options)
		replicas := f.askers
		if rule.Slack() > 0 { // askers get none
			replicas = f.Replicas
		}
		for _, key := range keysOf(16) {
			m := &meter{loadRequest: loadRequest{rule, key}, call: way.call}
			meters = append(meters, m)
			calls.Go(func() {
				for ; !hasEnded.Load(); time.Sleep(rand.N(2 * interval)) {
					r := replicas[rand.N(len(replicas))]
					calls.Go(func() { m.charge(f.Context(), r) })
				}
			})
		}
	}
	story()
	return meters
}

func (m *meter) charge(ctx context.Context, r *sim.Replica) {
	began := time.Now()
	if m.call(ctx, r, m.rule, m.key) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.served = append(m.served, began)
	}
}

// inFlightAt counts the requests that began before a timeout could show a fault that began at t.
func (m *meter) inFlightAt(t time.Time) (n int64) {
	for _, began := range m.served {
		if began.Sub(t) <= sim.RequestTimeout {
			n++
		}
	}
	return n
}
