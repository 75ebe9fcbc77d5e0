package stress_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// keys are the keys of a load.
type keys struct {
	exact    []*key // get no refunds
	refunded []*key
	unjudged []*key // get resets, blocks, overrides and slack, so they have no bound
	quotas   []*quota
	slots    []*slotKey
	lapsing  *slotKey // gets leases that nobody releases
	provider *bucket.Rule
}

func newKeys() keys {
	ks, number := keys{quotas: newQuotas(), provider: bucket.MustRule("provider", "20/1ms")}, 0
	newKey := func(text string) *key {
		number++
		rule := bucket.MustRule(fmt.Sprint("rule-", number), text)
		return &key{rule: rule, name: "key", limit: rule.Limits()[0]}
	}
	for _, algorithm := range []string{"", "leaky", "fixed", "fixed aligned", "sliding", "sliding aligned", "log"} {
		for _, rate := range []string{"4/2ms", "6/20ms"} {
			text := rate + " " + algorithm
			// A replica that has closed must admit nothing, because it counts alone.
			ks.exact = append(ks.exact, newKey(text+"; policy deny"))
			ks.refunded = append(ks.refunded, newKey(text+"; policy deny"))
			ks.unjudged = append(ks.unjudged, newKey(text))
		}
		// On a busy machine, only this period is much longer than a call.
		ks.refunded = append(ks.refunded, newKey("6/200ms "+algorithm+"; policy deny"))
	}
	ks.unjudged = append(ks.unjudged, newKey("100/50ms; slack 20"), newKey("4/2ms; 10/50ms fixed; penalty 3/10ms"), newKey("10/5ms; low priority 50%"))
	for i, limit := range []int64{1, 1, 1, 1, 3} {
		rule := bucket.MustRule(fmt.Sprint("slots-", i), fmt.Sprint(limit, " concurrent; policy deny"))
		ks.slots = append(ks.slots, &slotKey{rule: rule, name: "key", limit: limit})
	}
	ks.lapsing = &slotKey{rule: bucket.MustRule("lapsing", "200 concurrent"), name: "key", limit: 200}
	return ks
}

// slotKey is a key under a concurrency limit.
type slotKey struct {
	rule    *bucket.Rule
	name    string
	limit   int64
	running atomic.Int64
}

// hold is the work of a request that has a slot.
func (k *slotKey) hold(t *testing.T) {
	if running := k.running.Add(1); running > k.limit {
		t.Errorf("%d requests run under %v", running, k.rule)
	}
	pause()
	k.running.Add(-1)
}

// key is a key under one rate limit, with its history.
type key struct {
	rule  *bucket.Rule
	name  string
	limit bucket.Limit

	mu         sync.Mutex
	admissions []admission
}

// interval is the time of a call, which took effect at an unknown moment within it.
type interval struct{ began, ended time.Time }

// since returns the interval of a call that has just returned.
func since(began time.Time) interval { return interval{began, time.Now()} }

// admission is a request that has passed.
type admission struct {
	interval
	kept   int64 // the tokens that weren't refunded
	refund refund
}

type refund struct {
	interval
	tokens int64
}

// leastAge returns the least age that an owner can have assumed for the charge at its refund.
func (a admission) leastAge() time.Duration {
	return max(0, a.refund.began.Sub(a.ended)-clockError)
}

// way returns by how much the owner can have underrated that age.
func (a admission) way() time.Duration {
	return a.refund.ended.Sub(a.began) + clockError - a.leastAge()
}

func (k *key) record(a admission) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.admissions = append(k.admissions, a)
}

// forgetSince drops the admissions that ended after a time. The load must have ended.
func (ks keys) forgetSince(end time.Time) {
	for _, k := range slices.Concat(ks.exact, ks.refunded) {
		k.admissions = slices.DeleteFunc(k.admissions, func(a admission) bool { return a.ended.After(end) })
	}
}

// judge checks the history of all keys that have a bound. No partition moved before steadyUntil.
func (ks keys) judge(t *testing.T, steadyUntil time.Time) {
	var admissions int
	for _, k := range slices.Concat(ks.exact, ks.refunded) {
		if err := k.judge(steadyUntil); err != nil {
			t.Errorf("%v: %v", k.rule, err)
		}
		if len(k.admissions) == 0 {
			t.Errorf("%v has admitted nothing", k.rule)
		}
		admissions += len(k.admissions)
	}
	t.Logf("%d admissions were judged", admissions)
}
