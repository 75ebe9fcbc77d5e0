package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// A slow owner decides requests that others decide too, or that nobody waits for. However it ends,
// the next owner charges what was served, and nothing else.
func TestSlowOwnerThatEndsChargesOnce(t *testing.T) {
	sim.Long(t)
	const ms = time.Millisecond
	ends := map[string]func(*sim.Cluster, *sim.Replica){
		"kill":           (*sim.Cluster).Kill,
		"power loss":     (*sim.Cluster).Crash,
		"kill and joins": func(s *sim.Cluster, r *sim.Replica) { s.Kill(r); s.Start(2) },
		"long pause": func(_ *sim.Cluster, r *sim.Replica) {
			r.Pause()
			time.Sleep(6 * time.Second)
			r.Host.SetDelay(0)
			r.Resume()
		},
	}
	delays := map[string]func(s *sim.Cluster, owner *sim.Replica){
		"late copies": func(_ *sim.Cluster, owner *sim.Replica) { owner.Host.SetDelay(260 * ms) },
		"copies before the standby's decision": func(s *sim.Cluster, owner *sim.Replica) {
			owner.Host.SetDelay(70 * ms)
			s.Net.CutOneWay(owner.Host, s.Replicas[0].Host)
		},
	}
	for endName, end := range ends {
		for delayName, slowDown := range delays {
			t.Run(endName+"/"+delayName, func(t *testing.T) {
				sim.RunReplicas(t, 4, func(s *sim.Cluster) {
					owner, requesters := s.Replicas[3], slices.Clone(s.Replicas[:3])
					bills := billsAt(s, owner)
					slowDown(s, owner)
					var requests sync.WaitGroup
					for i, b := range slices.Repeat(bills, 2) {
						requests.Go(func() { b.ask(requesters[i%3], b) })
						time.Sleep(150 * ms / time.Duration(len(bills)))
					}
					end(s, owner)
					s.Net.HealAll()
					requests.Wait()
					time.Sleep(10 * time.Second)
					var excess int64
					for _, b := range bills {
						charged := 100 - requesters[0].Left(b.rule, b.key)
						if charged < b.least.Load() || charged > 20 {
							s.Errorf("%s: %d tokens are charged, want %d to %d", b.rule, charged, b.least.Load(), b.most.Load())
						}
						excess += max(0, charged-b.most.Load())
					}
					if excess > 0 {
						s.Errorf("%d tokens too many are charged", excess)
					}
				})
			})
		}
	}
}

// bill has the tokens that a key may be charged in the end.
type bill struct {
	rule        *bucket.Rule
	key         string
	ask         func(*sim.Replica, *bill)
	least, most atomic.Int64
}

// add adds a request for 10 tokens that was served for some of them.
func (b *bill) add(d bucket.Decision, served int64) {
	switch {
	case !d.Allowed:
	case d.Degraded:
		b.least.Add(served)
		b.most.Add(served)
	default: // a crash can lose the owner's last charges and refunds
		b.least.Add(served - 10)
		b.most.Add(10)
	}
}

// billsAt returns keys of an owner with 100 tokens, for each algorithm and each way in which a
// request can end.
//
// Each key has a partition of its own. A replica keeps only its last acknowledged report about a
// partition, so the crash could undo the refunds of an earlier one.
func billsAt(s *sim.Cluster, owner *sim.Replica) (bills []*bill) {
	tooSmall := bucket.MustRule("small", "1/year")
	ways := map[string]func(*sim.Replica, *bill){
		"served": func(r *sim.Replica, b *bill) { b.add(r.MustTake(b.rule, b.key, 10), 10) },
		"settled": func(r *sim.Replica, b *bill) {
			d := r.MustTake(b.rule, b.key, 10)
			if _, err := r.Settle(s.Context(), d.Receipt, 3); err != nil {
				s.Error(err)
			}
			b.add(d, 3)
		},
		"refused": func(r *sim.Replica, b *bill) {
			all, err := r.TakeAll(s.Context(), []bucket.Charge{{Rule: b.rule, Key: b.key, Tokens: 10}, {Rule: tooSmall, Key: b.key, Tokens: 2}})
			if err != nil {
				s.Error(err)
			}
			b.add(all[0], 0)
			if all[0].Degraded { // that describes the refund, so the charge may be a lost one
				b.least.Add(-10)
			}
		},
		"abandoned": func(r *sim.Replica, b *bill) {
			ctx, cancel := context.WithTimeout(s.Context(), 50*time.Millisecond)
			defer cancel()
			d, _ := r.Take(ctx, b.rule, b.key, 10) // not allowed after an error
			b.add(d, 10)
		},
	}
	isUsed := map[int]bool{}
	nextKey := func(rule *bucket.Rule) string {
		for i := 0; ; i++ {
			key := fmt.Sprint(i)
			if at := owner.Locate(rule, key); at.Assigned == owner.Name() && !isUsed[at.Partition] {
				isUsed[at.Partition] = true
				return key
			}
		}
	}
	for range 10 {
		for _, algorithm := range []string{"", "fixed", "sliding", "log", "calendar"} {
			for name, ask := range ways {
				rule := bucket.MustRule(fmt.Sprint(name, algorithm), "101/year "+algorithm)
				key := nextKey(rule)
				owner.MustTake(rule, key, 1) // the first charge of a window can't be refunded after a move
				bills = append(bills, &bill{rule: rule, key: key, ask: ask})
			}
		}
	}
	time.Sleep(2 * time.Second)
	return bills
}
