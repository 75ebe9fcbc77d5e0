package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/operator"
	"github.com/shoal-dev/shoal/internal/testutil/setup"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/sim"
)

func mustUsage(s *sim.Cluster, r *sim.Replica, rule *bucket.Rule, key string) bucket.Usage {
	s.Helper()
	u, err := r.Usage(s.Context(), rule, key)
	if err != nil {
		s.Fatalf("%s: Usage: %v", r.Name(), err)
	}
	return u
}

// coarse returns the usage with all times rounded to minutes, and without the limits.
func coarse(u bucket.Usage) bucket.Usage {
	u.BlockedFor = u.BlockedFor.Round(time.Minute)
	for _, list := range [][]bucket.LimitUsage{u.Limits, u.Penalties} {
		for i := range list {
			list[i].Limit, list[i].ResetAfter = bucket.Limit{}, list[i].ResetAfter.Round(time.Minute)
		}
	}
	return u
}

// Every replica shows each limit, the debt, the penalty and the block. Simulated time begins on 1
// January.
func TestUsage(t *testing.T) {
	sim.RunReplicas(t, 3, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "100/hour fixed; 100000/month calendar; penalty 5/day fixed")
		r := s.Replicas[0]
		want := func(key string, want bucket.Usage) {
			t.Helper()
			for _, r := range s.Replicas {
				if got := coarse(mustUsage(s, r, rule, key)); !reflect.DeepEqual(got, want) {
					t.Errorf("%s, %s:\n got %+v\nwant %+v", r.Name(), key, got, want)
				}
			}
		}
		d := r.MustTake(rule, "ann", 30)
		if _, err := r.Settle(s.Context(), d.Receipt, 130); err != nil {
			t.Fatal(err)
		}
		r.MustTake(rule, "ann", 1)
		setup.Must(t, r.Block(s.Context(), rule, "ann", 10*time.Minute))
		want("ann", bucket.Usage{
			Limits: []bucket.LimitUsage{
				{Used: 130, Debt: 30, ResetAfter: 2 * time.Hour},
				{Used: 130, Remaining: 99870, ResetAfter: 31 * bucket.Day},
			},
			Penalties:  []bucket.LimitUsage{{Used: 1, Remaining: 4, ResetAfter: bucket.Day}},
			BlockedFor: 10 * time.Minute,
		})
		want("nobody", bucket.Usage{Limits: []bucket.LimitUsage{{Remaining: 100}, {Remaining: 100000}}, Penalties: []bucket.LimitUsage{{Remaining: 5}}})

		if err := operator.Change(r.Node, rule, "50/month calendar; mode off"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		want("ann", bucket.Usage{
			Limits:     []bucket.LimitUsage{{Used: 130, Debt: 30, ResetAfter: 2 * time.Hour}, {Used: 130, ResetAfter: 31 * bucket.Day}},
			Penalties:  []bucket.LimitUsage{{Used: 1, Remaining: 4, ResetAfter: bucket.Day}},
			BlockedFor: 10 * time.Minute,
		})
	})
}

// Without the owner, Usage says that it shows a copy. Without the standby too, it invents nothing.
func TestUsageWithoutTheOwner(t *testing.T) {
	sim.Long(t)
	sim.RunReplicas(t, 2, func(s *sim.Cluster) {
		rule := bucket.MustRule("api", "10/day; 100/month calendar; policy allow")
		owner, standby := s.Replicas[0], s.Replicas[1]
		key := owner.KeyOf(rule, 0)
		owner.MustTake(rule, key, 4)
		time.Sleep(time.Second)
		s.Net.Cut(owner.Host, standby.Host)
		if u := mustUsage(s, standby, rule, key); !u.Degraded || u.Limits[0].Used != 4 || u.Limits[1].Used != 4 {
			t.Errorf("Usage() = %+v, want degraded with 4 used under both limits", u)
		}
		s.Calm()
		time.Sleep(2 * time.Second)
		if u := mustUsage(s, standby, rule, key); u.Degraded || u.Limits[1].Used != 4 {
			t.Errorf("Usage() after healing = %+v, want the owner's answer with 4 used", u)
		}

		s.Start(1)
		s.Settle()
		time.Sleep(2 * time.Second)
		alone, failures := s.Replicas[2], 0
		s.Net.Partition(sim.Hosts(s.Others(alone)), sim.Hosts([]*sim.Replica{alone}))
		for i := range 10 {
			switch u, err := alone.Usage(s.Context(), rule, owner.KeyOf(rule, i)); {
			case errors.Is(err, bucket.ErrNoOwner):
				failures++
			case err != nil || !u.Degraded:
				t.Errorf("Usage() = %+v, %v; want degraded or ErrNoOwner", u, err)
			}
		}
		if failures == 0 {
			t.Error("the replica was the standby of every key")
		}
	})
}

func TestUsageErrors(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r, rule := s.StartAlone(), bucket.MustRule("api", "1/day")
		ended, cancel := context.WithCancel(s.Context())
		cancel()
		check := func(ctx context.Context, rule *bucket.Rule, want error) {
			if _, err := r.Usage(ctx, rule, "ann"); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		check(s.Context(), nil, bucket.ErrNilRule)
		check(ended, rule, context.Canceled)
		s.Leave(r)
		check(s.Context(), rule, bucket.ErrClosed)
	})
}

// The reason is the same at the owner, at other replicas, and from their cached denials.
func TestDenialsSayWhy(t *testing.T) {
	sim.Long(t)
	sim.Run(t, func(s *sim.Cluster) {
		s.Start(2, func(c *cluster.Config) { c.MaxMemory = 1 << 20 })
		s.Settle()
		owner, other := s.Replicas[0], s.Replicas[1]
		want := func(rule *bucket.Rule, key string, want bucket.Reason) {
			t.Helper()
			for _, r := range []*sim.Replica{owner, other, other} {
				if d := r.MustTake(rule, key, 1); d.Reason != want || d.Allowed != (want == bucket.NotDenied || d.WouldDeny) {
					t.Errorf("%s, %v: %+v, want %v", r.Name(), rule, d, want)
				}
			}
		}
		for text, reason := range map[string]bucket.Reason{
			"9/day": bucket.NotDenied, "1/day": bucket.ByLimit, "0/day": bucket.ByLimit, "1/day; mode shadow": bucket.ByLimit,
			"1/day; penalty 1/week": bucket.ByPenalty,
		} {
			rule := bucket.MustRule(text, text)
			owner.MustTake(rule, owner.KeyOf(rule, 0), 1)
			want(rule, owner.KeyOf(rule, 0), reason)
		}

		rule := bucket.MustRule("signup", "1/day; policy deny")
		blocked := owner.KeyOf(rule, 0)
		setup.Must(t, other.Block(s.Context(), rule, blocked, time.Hour))
		for i := range 60_000 {
			if key := fmt.Sprint("stranger ", i); owner.Locate(rule, key).Assigned == owner.Name() {
				owner.MustTake(rule, key, 1)
			}
		}
		want(rule, blocked, bucket.ByBlock)
		newKey := owner.KeyOf(rule, 1)
		owner.MustTake(rule, newKey, 1)
		want(rule, newKey, bucket.BySharedBucket)
		if u := mustUsage(s, other, rule, newKey); !u.Shared {
			t.Errorf("Usage() = %+v, want Shared", u)
		}

		jobs := bucket.MustRule("jobs", "0 concurrent")
		if _, d, _ := other.Acquire(s.Context(), jobs, owner.KeyOf(jobs, 0)); d.Reason != bucket.ByLimit {
			t.Errorf("Acquire() = %+v, want the reason ByLimit", d)
		}
		if d, err := other.Peek(s.Context(), jobs, "any", 0); d.Allowed {
			t.Errorf("Peek() for no slot = %+v, %v; want a denial", d, err)
		}
		s.Leave(other)
		if d := other.MustTake(rule, "late", 1); d.Reason != bucket.ByPolicy {
			t.Errorf("Take() after Close = %+v, want the reason ByPolicy", d)
		}
	})
}
