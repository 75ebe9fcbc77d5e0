package store_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/store"
)

// moves are the ways of a key to another replica.
var moves = map[string]func(t testing.TB, from, to *store.Store, now int64){
	"the owner leaves": func(t testing.TB, from, to *store.Store, now int64) { transfer(t, from, to, "alice", now) },
	"the owner crashes": func(t testing.TB, from, to *store.Store, now int64) {
		copyChanges(t, from, to, now)
	},
}

// A refunded charge must not come back when the key moves.
func TestRefundsSurviveAMove(t *testing.T) {
	for name, spec := range specTable {
		for move, moveTo := range moves {
			for rules, rule := range map[string]*limit.Rule{
				"one limit":    newRule(t, 0, spec),
				"three limits": newRule(t, 0, spec, tokenBucket(20, hour), spec),
			} {
				t.Run(name+"/"+move+"/"+rules, func(t *testing.T) {
					owner, standby := newStore(0), newStore(0)
					take(t, owner, rule, "alice", 6, 0)
					copyChanges(t, owner, standby, 0)
					ask(t, owner, store.Request{Rule: rule, Digest: digest("alice"), Op: store.Settle, Receipt: limit.Receipt{Tokens: 6, Age: time.Duration(second)}}, second)
					if n := left(t, owner, rule, "alice", second); n != 10 {
						t.Errorf("%d tokens left after the refund, want 10", n)
					}
					moveTo(t, owner, standby, 2*second)
					if n := left(t, standby, rule, "alice", 2*second); n != 10 {
						t.Errorf("%d tokens left at the next owner, want 10", n)
					}
				})
			}
		}
	}
}

// A bucket that is full again, by time or by a reset, is full at the next owner.
func TestFullBucketsStayFull(t *testing.T) {
	list := maps.Clone(specTable)
	list["large burst"] = limit.Spec{Count: 100, Per: second, Burst: 10_000}
	for name, spec := range list {
		for move, moveTo := range moves {
			for _, reset := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/reset %t", name, move, reset), func(t *testing.T) {
					rule, now := newRule(t, 0, spec, tokenBucket(20_000, hour)), 2*day
					owner, standby := newStore(0), newStore(0)
					take(t, owner, rule, "alice", 6, 0)
					copyChanges(t, owner, standby, 0)
					if reset {
						now = 1
						ask(t, owner, store.Request{Rule: rule, Digest: digest("alice"), Op: store.Reset}, now)
					}
					moveTo(t, owner, standby, now)
					if n := left(t, standby, rule, "alice", now); n != spec.Burst {
						t.Errorf("%d tokens left, want %d", n, spec.Burst)
					}
				})
			}
		}
	}
}
